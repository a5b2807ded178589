"""Gives back the buffers that PYTHONUNBUFFERED has taken from the standard streams. It supports Python 3.7."""

import io
import os
import stat
import sys
from time import monotonic

FREQUENT = 5000  # lines in one second; below that rate, a system call for each line costs about 1 % of the time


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


def is_inner_pipe(info: os.stat_result) -> bool:
    """Reports whether a file is known to be a pipe other than the worker's outputs, which the leader of the process group has."""
    try:
        outputs = (os.stat(f"/proc/{os.getpgrp()}/fd/{fd}") for fd in (1, 2))
        return stat.S_ISFIFO(info.st_mode) and not any(os.path.samestat(info, output) for output in outputs)
    except (OSError, AttributeError):  # the leader has exited, or the system is not Linux
        return False


def flush_lines_until_frequent(text: io.TextIOWrapper) -> None:
    """Writes each line at once, as long as that is cheap. The reader of a pipe may keep the lines, as tee does.

    It does not use the setting line_buffering, which the program may set for itself.
    """
    buffer = text.buffer
    buffered_write = buffer.write
    lines = 0
    since = monotonic()

    def write(data: bytes) -> object:
        nonlocal lines, since
        size = buffered_write(data)
        may_end_line = not isinstance(data, bytes) or b"\n" in data or b"\r" in data
        if lines >= FREQUENT or not may_end_line:
            return size

        buffer.flush()
        lines += 1
        if lines < FREQUENT:
            return size

        if monotonic() - since > 1:
            lines = 0
            since = monotonic()
        else:
            vars(buffer).pop("write", None)
            try:  # noqa: SIM105 (importing contextlib would delay every start)
                text.reconfigure(write_through=False)
            except ValueError:  # the program has detached the buffer
                pass
        return size

    vars(buffer)["write"] = write
    text.reconfigure(write_through=True)


def buffer_redirected_stdout() -> None:
    """Gives stdout the buffer of a direct run, unless it is the worker's output."""
    old = sys.stdout
    if old is not sys.__stdout__ or not isinstance(old, io.TextIOWrapper):
        return
    info = os.fstat(old.fileno())
    is_file = stat.S_ISREG(info.st_mode) or stat.S_ISCHR(info.st_mode)
    if not is_file and not is_inner_pipe(info):
        return

    raw = io.FileIO(old.fileno(), "w", closefd=False)
    raw.name = old.name
    new = io.TextIOWrapper(io.BufferedWriter(raw), old.encoding, old.errors, line_buffering=raw.isatty())
    new.mode = "w"  # type: ignore[misc]
    if not is_file:
        flush_lines_until_frequent(new)
    sys.stdout = new
    sys.__stdout__ = new  # type: ignore[misc]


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

    buffer_redirected_stdout()
    if hasattr(os, "register_at_fork"):  # otherwise both processes would write the buffered text
        os.register_at_fork(before=flush_streams)
