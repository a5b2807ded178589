"""Gives back the buffers that PYTHONUNBUFFERED has taken from the standard streams. It supports Python 3.7."""

import io
import os
import stat
import sys


def has_option_u() -> bool:
    """Reports whether the user may have started Python with -u."""
    words = getattr(sys, "orig_argv", None)
    if words is None:  # before Python 3.10
        try:
            with open("/proc/self/cmdline", "rb") as file:
                words = os.fsdecode(file.read()).split("\0")[:-1]
        except OSError:
            return True

    program_arguments = getattr(sys, "argv", [])[1:]
    options = words[: len(words) - len(program_arguments)]
    return any(word.startswith("-") and "u" in word for word in options)


def is_redirected(stream: io.TextIOWrapper) -> bool:
    """Reports whether a stream leads to a file or a device. Any pipe may lead to the worker's output, as that of tee does."""
    mode = os.fstat(stream.fileno()).st_mode
    return stat.S_ISREG(mode) or stat.S_ISCHR(mode)


def flush_streams() -> None:
    for stream in sys.__stdout__, sys.__stderr__:
        try:
            if stream is not None:
                stream.flush()
        except (OSError, ValueError, RuntimeError):  # the stream is broken, closed, or in the middle of a write
            pass


def buffer_streams() -> None:
    """Buffers the text of both streams by line, and a redirected stdout as in a direct run."""
    if has_option_u():
        return

    for stream in sys.__stdout__, sys.__stderr__:
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(line_buffering=True, write_through=False)

    old = sys.stdout
    is_original = old is sys.__stdout__
    if is_original and isinstance(old, io.TextIOWrapper) and is_redirected(old):
        raw = io.FileIO(old.fileno(), "w", closefd=False)
        raw.name = old.name
        new = io.TextIOWrapper(io.BufferedWriter(raw), old.encoding, old.errors, line_buffering=raw.isatty())
        new.mode = "w"  # type: ignore[misc]
        sys.stdout = new
        sys.__stdout__ = new  # type: ignore[misc]

    if hasattr(os, "register_at_fork"):  # otherwise both processes would write the buffered text
        os.register_at_fork(before=flush_streams)
