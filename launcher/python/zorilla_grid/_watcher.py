"""Finds the paths that may have changed, without a scan. Both the pool and its workers use this module.

The watcher only selects paths, and its users examine them: see _stamps.py. It leaves out a path only if inotify
would have reported a change to it. It therefore selects:

- every path, if inotify is not available or its events are incomplete;
- a path that has no reliable watch, because of a limit or its file system, and everything below it;
- everything below a directory that was renamed, replaced or removed;
- a file that may be mapped, because a write to memory causes no event.

Any process may map a file of the project. The pool therefore selects a file from the start of its watch, and again
each time it is opened, until /proc shows that no process has it. /proc hides the processes of other users, so their
files are always selected. A worker's directory is private. A worker selects the files that it has mapped itself,
or every path while it has children. Both also select every path from time to time, because of hidden processes.
"""

from __future__ import annotations

import contextlib
import os
import stat
import time
from typing import TYPE_CHECKING, Iterable

if __package__ or TYPE_CHECKING:
    from ._inotify import Inotify
    from ._writers import OpenedFiles, OwnMappings, has_children
else:  # a worker imports this module from the directory of its script
    from _inotify import Inotify
    from _writers import OpenedFiles, OwnMappings, has_children

MIN_WATCHED = 100  # fewer paths are as cheap to scan, and a user may have only 128 queues of inotify
SCAN_INTERVAL = 200e-6  # seconds between two scans, for each path; this is about 20 times the duration of a scan
WATCH_SHARE = 4  # a pool's watcher takes at most 1/WATCH_SHARE of the user's watches, as do those of all workers of a host


def _lstat(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except OSError:
        return None


def _identity(path: str) -> tuple[int, int] | None:
    info = _lstat(path)
    return (info.st_dev, info.st_ino) if info else None


class Watcher:
    """Watches a set of absolute paths, which need not exist."""

    def __init__(self, is_worker: bool) -> None:
        """A write through a hard link causes no event in the file's other directories, so each file gets its own watch."""
        self.must_scan = False  # the next call of changes returns every path; users may set this
        self._is_worker = is_worker
        self._inotify: Inotify | None = None
        self._has_tried = False  # to start inotify
        self._watches: dict[str, int | None] = {}  # all paths, each with its own watch if it has one
        self._paths: dict[int, set[str]] = {}  # by watch
        self._children: dict[str, set[str]] = {}  # the paths by their parent directory
        self._tops: dict[str, tuple[int, int] | None] = {}  # the identity of each path whose parent is not in the set
        self._covering: set[str] = set()  # paths below which no entry can appear without an event
        self._unwatched: set[str] = set()  # paths that can change without an event
        self._opened = OpenedFiles()  # empty in a worker
        self._own_mappings = OwnMappings()
        self._scanned_at = 0.0

    def close(self) -> None:
        if self._inotify:
            self._inotify.close()
        self._inotify = None

    def add(self, path: str) -> None:
        """Adds a path. Call this before examining the path, and for a directory before its entries."""
        if path in self._watches:
            return
        self._watches[path] = None
        self._children.setdefault(os.path.dirname(path), set()).add(path)

        if self._inotify:
            self._renew(self._inotify, path)
        elif len(self._watches) >= MIN_WATCHED and not self._has_tried:
            self._has_tried = True
            with contextlib.suppress(OSError, ImportError):
                self._inotify = Inotify(WATCH_SHARE * (os.cpu_count() or 1) if self._is_worker else WATCH_SHARE)
                self._renew_all(self._inotify, self._watches)
                self.must_scan = True

    def discard(self, path: str) -> None:
        """Removes a path that no longer exists."""
        if path not in self._watches:
            return
        if self._inotify:
            self._set_watch(self._inotify, path, None)
        del self._watches[path]
        self._tops.pop(path, None)
        self._covering.discard(path)
        self._unwatched.discard(path)
        self._opened.discard(path)

        parent = os.path.dirname(path)
        self._children[parent].remove(path)
        if not self._children[parent]:
            del self._children[parent]

    def changes(self) -> set[str]:
        """Returns the paths that may have changed since the last call.

        A directory comes with all added paths below it, and any of its entries may be new. If a directory is not in
        the result, its new entries are.
        """
        if not self._inotify:
            self.must_scan = False
            return set(self._watches)

        if self._is_worker and has_children():  # checked first, because the end of a child causes events
            self.must_scan = True
        reported = self._read_events(self._inotify)
        if self._opened.paths:
            self._opened.drop_closed()
            reported += self._read_events(self._inotify)  # a mapping may have ended meanwhile
        changed = self._with_descendants(reported)
        self._renew_all(self._inotify, changed & self._watches.keys())

        if self.must_scan or time.monotonic() - self._scanned_at > SCAN_INTERVAL * len(self._watches):
            self.must_scan = False
            self._scanned_at = time.monotonic()
            return changed.union(self._watches)
        return changed | self._with_descendants(self._unwatched) | self._mapped_files()

    def _read_events(self, inotify: Inotify) -> list[str]:
        events = inotify.read()
        if events is None:
            return list(self._watches)

        for watch in events.opened:
            self._opened.paths.update(self._paths.get(watch, ()))

        paths = [os.path.join(path, name) if name else path for watch, name in events.changed for path in self._paths.get(watch, ())]
        # No event reports that a directory above these was replaced.
        return paths + [path for path, identity in self._tops.items() if _identity(path) != identity]

    def _with_descendants(self, paths: Iterable[str]) -> set[str]:
        found = set(paths)
        pending = list(found)
        for path in pending:
            if path in self._children:
                new = self._children[path] - found
                found |= new
                pending += new
        return found

    def _renew_all(self, inotify: Inotify, paths: Iterable[str]) -> None:
        for path in sorted(paths):  # a directory comes before its entries
            self._renew(inotify, path)

    def _renew(self, inotify: Inotify, path: str) -> None:
        """Watches whatever is now at a path."""
        parent = os.path.dirname(path)
        if parent in self._watches:
            self._tops.pop(path, None)
        else:
            self._tops[path] = _identity(path)
        is_covered = path in self._tops or parent in self._covering
        info = _lstat(path) if is_covered else None
        is_directory = info is not None and stat.S_ISDIR(info.st_mode)
        is_shared_file = not self._is_worker and info is not None and stat.S_ISREG(info.st_mode)

        watch = None
        if info is None:
            is_reliable = is_covered
        elif is_shared_file and info.st_uid != os.geteuid():
            is_reliable = False
        else:
            watch = inotify.add(path, info.st_dev, with_opens=is_shared_file)
            is_reliable = watch is not None
        self._set_watch(inotify, path, watch)

        self._unwatched.discard(path)
        self._covering.discard(path)
        if not is_reliable:
            self._unwatched.add(path)
        elif is_directory or info is None:
            self._covering.add(path)
        elif is_shared_file:
            self._opened.add(path, info.st_ino)

    def _set_watch(self, inotify: Inotify, path: str, watch: int | None) -> None:
        old = self._watches[path]
        self._watches[path] = watch
        if watch is not None:
            self._paths.setdefault(watch, set()).add(path)
        if old is not None and old != watch:
            self._paths[old].remove(path)
            if not self._paths[old]:
                del self._paths[old]
                inotify.remove(old)

    def _mapped_files(self) -> set[str]:
        """Returns the paths that may be mapped, or all paths if that is unknown."""
        if not self._is_worker:
            return self._opened.paths
        try:
            return self._own_mappings.paths() & self._watches.keys()
        except OSError:
            return set(self._watches)
