"""Finds the files that may be written through memory, which causes no event of inotify. It needs Linux.

Both the pool and its workers use this module.
"""

from __future__ import annotations

import contextlib
import os
import re
import stat
import time
from typing import Iterator

EXAMINE_TIME = 20e-6  # seconds that the pool takes to examine one path, roughly
SHARED_MAPPING = re.compile(rb" r..s \S+ \S+ (\d+) +(/.*)")  # in /proc/PID/maps; the groups are the inode and the path
READ_WRITE = stat.S_IRUSR | stat.S_IWUSR  # in the mode of /proc/PID/fd/N; a writable mapping needs both
UNAVAILABLE = FileNotFoundError, ProcessLookupError, PermissionError  # the process has ended, or is another user's


def _mappings(process: str) -> dict[str, int]:
    """Returns the inode of each shared mapping of a process, by path."""
    with open(f"/proc/{process}/maps", "rb", 0) as f:
        found = SHARED_MAPPING.findall(f.read())
    return {os.fsdecode(path.replace(rb"\012", b"\n")): int(inode) for inode, path in found}


def _open_inodes(process: str) -> Iterator[int]:
    """Yields the inodes of the files that a process has open, and could map for writing."""
    for descriptor in os.listdir(f"/proc/{process}/fd"):
        link = f"/proc/{process}/fd/{descriptor}"
        with contextlib.suppress(*UNAVAILABLE):
            if os.lstat(link).st_mode & READ_WRITE == READ_WRITE:
                info = os.stat(link)
                if stat.S_ISREG(info.st_mode):
                    yield info.st_ino


def has_children() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)  # neither waits nor reaps
    except ChildProcessError:
        return False
    return True


class OwnMappings:
    """The files that this process has mapped."""

    def __init__(self) -> None:
        self._paths: set[str] = set()
        self._faults = -1  # page faults of this process when the files were listed

    def paths(self) -> set[str]:
        """Raises OSError if no file descriptor is free.

        The list of mappings is slow to read. The first write to a new mapping causes a page fault, so the list
        is read only after one.
        """
        import resource  # Windows lacks it

        usage = resource.getrusage(resource.RUSAGE_SELF)
        faults = usage.ru_minflt + usage.ru_majflt
        if faults != self._faults:
            self._paths = set(_mappings("self"))
            self._faults = faults
        return self._paths


class OpenedFiles:
    """The files that any process may have mapped. The caller adds a file to paths whenever it is opened."""

    def __init__(self) -> None:
        self.paths: set[str] = set()
        self._inodes: dict[str, int] = {}  # of all added files
        self._examined = 0  # paths that the caller has examined since the last search
        self._search_time = 0.0  # seconds of CPU time that this search took

    def add(self, path: str, inode: int) -> None:
        """Adds a file that has just got a watch, and may already be open."""
        self._inodes[path] = inode
        self.paths.add(path)

    def discard(self, path: str) -> None:
        self._inodes.pop(path, None)
        self.paths.discard(path)

    def drop_closed(self) -> None:
        """Drops the files that no visible process has mapped or open for writing. Call this before each use of paths.

        A search of /proc is slow, so it waits until examining the files has cost as much as the previous search.
        """
        self._examined += len(self.paths)
        if self._examined * EXAMINE_TIME <= self._search_time:
            return

        began = time.thread_time()
        with contextlib.suppress(OSError):  # such as a lack of file descriptors
            self.paths = self._search()
        self._examined = 0
        self._search_time = time.thread_time() - began

    def _search(self) -> set[str]:
        inodes: set[int] = set()  # without devices, because btrfs shows another device for a mapping than for its file
        names: set[str] = set()  # overlayfs may show another inode, too
        for process in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(*UNAVAILABLE):
                inodes.update(_open_inodes(process))  # first, because a process may map a file and then close it
                mappings = _mappings(process)
                inodes.update(mappings.values())
                names.update(mappings)
        return {path for path in self.paths if path in names or self._inodes.get(path) in inodes}
