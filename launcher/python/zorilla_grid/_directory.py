"""Synchronizes a worker's directory with the user's project. This is the worker's side; _files.py is the pool's."""

import contextlib
import importlib
import os
import shutil
import stat
import sys
import tempfile
import time

from _stamps import Stamps, checksum  # a worker imports this module from the directory of its script
from _watcher import Watcher

CHUNK = 4 << 20  # bytes of a file in one message
TAIL = 4096  # bytes at the end of a file that must be unchanged if it was only appended to
SCAN_SHARE = 10  # between short calls, looking for changes takes at most 1/SCAN_SHARE of the time
CHANGING_EVENTS = frozenset(
    "open os.rename os.remove os.rmdir os.mkdir os.link os.symlink os.chmod os.truncate "
    "os.system os.posix_spawn os.fork subprocess.Popen sqlite3.connect".split()
)


def _inside(directory, path):
    return path.startswith(os.path.join(directory, ""))


def _is_synchronized(name):
    return name != "__pycache__" and not name.startswith(".zorilla-")


def _remove(path):
    if os.path.isdir(path) and not os.path.islink(path):
        shutil.rmtree(path)
    elif os.path.lexists(path):
        os.remove(path)


class Directory:
    """Reports the file changes of calls to the pool, and applies the changes that the pool sends.

    A watcher selects the paths to examine, whichever code has written them. An audit hook records how Python opened each
    file, so that the pool can merge the lines that several workers append. The hook also detects writes outside the directory.
    """

    def __init__(self, root, send):
        self._root, self._send = os.path.realpath(root), send
        self._stamps = Stamps()
        self._watcher = Watcher(is_worker=True)
        self._version = 0  # version of the last update from the pool
        self._appended = {}  # maps each file that was opened for appending to the checksum of its tail
        self._replaced = set()  # files that were truncated or replaced by a rename since the last report
        self._elsewhere = set()  # files outside the directory that were written since the last report
        self._dirty = False  # a call may have changed something
        self._updating = False
        self._due = 0
        private = tempfile.gettempdir(), os.environ["ZORILLA_CHANNEL_DIR"], sys.prefix, "/dev", "/proc", "/sys"
        self._private = [os.path.realpath(directory) for directory in private]
        self._watcher.add(self._root)
        self.ignore_changes()
        sys.addaudithook(self._audit)

    def ignore_changes(self):
        """Takes the current files as unchanged."""
        gone, found = self._candidates()
        for path in gone + found:
            self._stamps.changed(path)
        self._appended = {path: self._tail(path) for path in self._appended}
        self._replaced, self._elsewhere = set(), set()

    def examine_all(self):
        """Makes the next report examine every path. Any thread may call this."""
        self._watcher.must_scan = True

    def _candidates(self):
        """Returns two lists of paths that may have changed: those that are gone, children first, and the others, parents first."""
        selected = self._watcher.changes()
        found = []
        for top in sorted(path for path in selected if os.path.dirname(path) not in selected):
            if top == self._root:
                found += self._walk(top)
            elif self._is_found(top):
                self._watcher.add(top)
                found += [top] if os.path.islink(top) else [top, *self._walk(top)]

        gone = sorted((path for path in selected.difference(found) if not os.path.lexists(path)), reverse=True)
        for path in set(gone) - {self._root}:
            self._watcher.discard(path)
        return gone, found

    def _is_found(self, path):
        """Returns whether a walk would find a path whose directory is unchanged."""
        directory, name = os.path.split(path)
        is_below_link = stat.S_ISLNK(self._stamps.get(directory)[0])
        return not is_below_link and _is_synchronized(name) and os.path.lexists(path)

    def _walk(self, directory):
        """Yields the paths below a directory, and adds them to the watcher."""
        try:
            entries = list(os.scandir(directory))
        except (FileNotFoundError, NotADirectoryError, PermissionError):
            return
        except OSError:  # such as a lack of file descriptors; no later event would report these entries
            self._watcher.must_scan = True
            return
        for entry in entries:
            if _is_synchronized(entry.name):
                self._watcher.add(entry.path)
                yield entry.path
                if entry.is_dir(follow_symlinks=False):
                    yield from self._walk(entry.path)

    def _audit(self, event, args):
        if event not in CHANGING_EVENTS or self._updating:
            return
        if event == "open":
            if args[2] & (os.O_WRONLY | os.O_RDWR):
                self._opened(args[0], args[2])
        elif event == "os.rename":
            self._opened(args[1], os.O_TRUNC)
        else:
            self._dirty = True

    def _opened(self, path, flags):
        if isinstance(path, int):
            return
        try:
            path = os.path.realpath(os.fsdecode(path))
        except (OSError, ValueError):  # the call gets the error of its own operation
            return
        if path.startswith("/memfd:"):  # shared memory, such as the segment for a result
            return
        self._dirty = True
        if not _inside(self._root, path):
            self._elsewhere.add(path)
        elif flags & os.O_APPEND and not flags & os.O_TRUNC:
            if path not in self._appended:
                self._appended[path] = self._tail(path)
        else:
            self._appended.pop(path, None)
            if flags & os.O_TRUNC:
                self._replaced.add(path)

    def _tail(self, path):
        size = self._stamps.get(path)[1]
        return checksum(path, max(0, size - TAIL), min(size, TAIL)) if size else 0

    def report(self, force):
        """Sends the changes since the last report. Without force, the report may be postponed."""
        began = time.monotonic()
        if not force and not self._dirty and began < self._due:
            return
        self._dirty = False
        replaced, self._replaced = self._replaced, set()
        self._report_paths(*self._candidates(), replaced)
        while self._elsewhere:
            self._report_elsewhere(self._elsewhere.pop())
        self._due = began + SCAN_SHARE * (time.monotonic() - began)

    def _report_paths(self, gone, found, replaced):
        for path in gone:
            if self._stamps.changed(path):
                self._wrote(path, "removed")
        for path in found:
            start = None  # offset of the appended part
            if path in self._appended and path not in replaced and self._appended[path] == self._tail(path):
                start = self._stamps.get(path)[1]
            if self._stamps.changed(path):
                self._report_file(path, start, path in replaced)

    def _wrote(self, path, how, detail=None):
        self._send("wrote", os.path.relpath(path, self._root), how, detail, self._version)

    def _report_file(self, path, start, replaced):
        mode, size = self._stamps.get(path)
        try:
            if not mode:
                self._wrote(path, "removed")
            elif stat.S_ISDIR(mode):
                self._wrote(path, "directory")
            elif stat.S_ISLNK(mode):
                target = os.readlink(path)
                self._wrote(path, "link", os.path.relpath(target, os.path.dirname(path)) if _inside(self._root, target) else target)
            elif stat.S_ISREG(mode):
                with open(path, "rb") as f:
                    f.seek(start or 0)
                    while data := f.read(min(CHUNK, size - f.tell())):
                        self._send("data", data)
                how = "appended" if start is not None else "replaced" if replaced else "changed"
                self._wrote(path, how, stat.S_IMODE(mode))
        except FileNotFoundError:  # a thread of the call removed the file; the next report has that
            pass
        except OSError as e:
            self._wrote(path, "unreadable", e.strerror)
        if path in self._appended:
            self._appended[path] = self._tail(path)

    def _report_elsewhere(self, path):
        """Reports a file outside the directory, unless it is temporary or a cache."""
        is_cache = path.startswith(os.path.join(os.path.realpath(os.path.expanduser("~")), ".")) or "/__pycache__/" in path
        if not is_cache and not any(_inside(directory, path) for directory in self._private):
            with contextlib.suppress(OSError):
                info = os.stat(path)
                if stat.S_ISREG(info.st_mode):
                    self._send("elsewhere", path, info.st_mtime_ns)

    def update(self, version, entries):
        """Applies changes from the pool. An entry is a name, a mode and the content; mode 0 means removed."""
        self.report(force=True)
        self._updating = True
        try:
            for name, mode, data in entries:
                self._apply(os.path.join(self._root, name), mode, data)
        finally:
            self._updating = False
        self._version = version
        importlib.invalidate_caches()

    def _apply(self, path, mode, data):
        if not mode and path in self._appended:  # a call may still have the file open as a log
            return
        if stat.S_IFMT(mode) != stat.S_IFMT(self._stamps.get(path)[0]) or not os.access(path, os.W_OK):
            below = [path, *self._walk(path)] if not os.path.islink(path) else [path]
            _remove(path)
            for gone in below:
                self._stamps.changed(gone)
        if mode:
            os.makedirs(path if stat.S_ISDIR(mode) else os.path.dirname(path), exist_ok=True)
        if stat.S_ISREG(mode):
            with open(path, "wb") as f:  # write in place, because a call may still have the file open
                f.write(data)
            os.chmod(path, stat.S_IMODE(mode))
        if mode:
            self._watcher.add(path)
        self._stamps.changed(path)
        if path in self._appended:
            self._appended[path] = self._tail(path)
