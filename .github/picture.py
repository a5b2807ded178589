# /// script
# requires-python = ">=3.15"
# dependencies = ["pyte", "rich"]
# ///
"""Runs a command in a pseudo-terminal and saves a screenshot as SVG.

    uv run .github/picture.py live.svg zorilla run --array 1-300 python3 sim.py {}

The screenshot is the last screen that contained the live view, just before the run ended.
With --at SECONDS, it is the screen at that time instead.
"""

import argparse
import fcntl
import itertools
import os
import pty
import re
import shlex
import struct
import sys
import termios
import time

import pyte
from rich.console import Console
from rich.style import Style
from rich.text import Text

LIVE = re.compile(r"\d+:\d\d ")  # matches the first line of the live view
COLOURS = {"default": None, "brown": "yellow"}


def main():
    args = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    args.add_argument("--size", default="100x18", metavar="COLUMNSxLINES")
    args.add_argument("--at", type=float, metavar="SECONDS")
    args.add_argument("svg")
    args.add_argument("command", nargs=argparse.REMAINDER)
    args = args.parse_args()
    width, height = map(int, args.size.split("x"))
    lines, status = watch(args.command, width, height, args.at)
    draw(args.svg, args.command, lines, width)
    sys.exit(os.waitstatus_to_exitcode(status))


def watch(command, width, height, at):
    """Returns the lines of the chosen screen, and the command's wait status."""
    child, terminal = pty.fork()
    if child == 0:
        time.sleep(0.1)  # wait for the parent to set the terminal's size
        os.execvp(command[0], command)
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", height, width, 0, 0))
    screen = pyte.Screen(width, height)
    stream = pyte.ByteStream(screen)
    began, chosen = time.monotonic(), None
    while True:
        try:
            data = os.read(terminal, 1 << 16)
        except OSError:  # the command has closed the terminal
            break
        if not data:
            break
        stream.feed(data)
        live = any(LIVE.match(line) for line in screen.display)
        if chosen is None or live and (at is None or time.monotonic() - began <= at):
            chosen = styled(screen)
    return chosen, os.waitpid(child, 0)[1]


def styled(screen):
    """Returns the lines of a screen, with their colours."""
    lines = []
    for y in range(screen.lines):
        line = Text()
        cells = (screen.buffer[y][x] for x in range(screen.columns))
        for (colour, bold), run in itertools.groupby(cells, lambda c: (c.fg, c.bold)):
            line.append("".join(c.data for c in run), Style(color=COLOURS.get(colour, colour), bold=bold))
        line.rstrip()
        lines.append(line)
    while lines and not lines[-1].plain:
        lines.pop()
    return lines


def draw(svg, command, lines, width):
    console = Console(record=True, width=width, file=open(os.devnull, "w"), force_terminal=True)
    console.print("[green]$[/green] " + shlex.join(command).replace("[", "\\["), highlight=False)
    for line in lines:
        console.print(line, no_wrap=True)
    console.save_svg(svg, title="zorilla")


if __name__ == "__main__":
    main()
