"""Starts the zorilla program that was installed with this package."""

import os
import subprocess
import sys

from ._program import find_program


def main():
    try:
        argv = [find_program()] + sys.argv[1:]
    except FileNotFoundError as e:
        sys.exit(f"zorilla-grid: {e}")
    if os.name == "nt":
        sys.exit(subprocess.call(argv))
    os.execv(argv[0], argv)


if __name__ == "__main__":
    main()
