"""Builds the wheel for pip and uv (PEP 517), by calling the Go program that builds releases."""

import os
import shutil
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


class UnsupportedOperation(Exception):
    """Reports to the installer that this backend does not build source distributions."""


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    """Builds the wheel and returns its file name. The setting no-ec2=1 omits the EC2 backend."""
    if not os.path.exists(os.path.join(ROOT, "go.mod")):
        sys.exit("zorilla-grid can be built only inside a clone\n  hint: use pip 21.3 or later, which builds in place")
    if not shutil.which("go"):
        sys.exit("building zorilla-grid needs the go command\n  hint: install Go 1.27 or later, and add it to the PATH")
    command = ["go", "run", "./cmd/zorilla-release", "wheel", "--out", os.path.abspath(wheel_directory)]
    if "no-ec2" in (config_settings or {}):
        command.append("--no-ec2")
    build = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if build.returncode != 0:
        sys.exit(build.returncode)  # the command has printed the reason
    return os.path.basename(build.stdout.strip())


def build_sdist(sdist_directory, config_settings=None):
    raise UnsupportedOperation("zorilla-grid is built from a clone of the whole repository")
