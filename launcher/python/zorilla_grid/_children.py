"""Finds out whether this process has children, on Linux. Both the pool and its workers use this module."""

from __future__ import annotations

import os

OWN_CHILDREN: set[int] = set()  # the zorilla processes of the pools, which do not count


def has_children() -> bool:
    """Returns whether the user's code has a child process, or True if that is unknown."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)  # neither waits nor reaps
    except ChildProcessError:
        return False

    try:
        return any(_children_of(thread) - OWN_CHILDREN for thread in os.listdir("/proc/self/task"))
    except OSError:  # a thread has just ended, or the kernel lacks the lists
        return True


def _children_of(thread: str) -> set[int]:
    with open(f"/proc/self/task/{thread}/children", "rb", 0) as f:
        return set(map(int, f.read().split()))
