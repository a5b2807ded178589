"""Starts the zorilla program that was installed with this package."""

import os
import signal
import subprocess
import sys

from ._program import find_program


def main():
    try:
        argv = [find_program()] + sys.argv[1:]
    except FileNotFoundError as e:
        sys.exit(f"zorilla-grid: {e}")
    if os.name == "nt":
        for interrupt in signal.SIGINT, signal.SIGBREAK:  # else Python would kill the program before it has cleaned up
            signal.signal(interrupt, lambda *_: None)
        sys.exit(subprocess.call(argv))
    os.execv(argv[0], argv)


if __name__ == "__main__":
    main()
