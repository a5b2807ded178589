"""Detects when a module of the project is edited."""

import itertools
import os
import sys
import time

from ._watcher import Watcher


def _stamp(path):
    try:
        info = os.stat(path)
    except OSError:
        return 0, 0, 0
    return max(info.st_mtime_ns, info.st_ctime_ns), info.st_ctime_ns, info.st_size


class Sources:
    """Tracks the Python files that were sent to workers, and the project's modules that this process has imported."""

    def __init__(self):
        self.root = None  # the project's root directory; known once a job has started
        self.path = list(sys.path)
        self._since = time.time_ns()  # no worker has older files
        self._stamps = {}
        self._watcher = Watcher(is_worker=False)
        self._links = set()  # the files that are symbolic links; the watcher does not see changes to their targets
        self._modules = 0
        self._edited = False

    def close(self):
        self._watcher.close()

    def below(self, path):
        """Returns path relative to the root, or None if it is outside the project or in site-packages."""
        path, root = os.path.join(os.path.realpath(path), ""), os.path.join(self.root, "")
        if path.startswith(root) and "site-packages" not in path:
            return path[len(root) : -1].replace(os.sep, "/")
        return None

    def add(self, names):
        for name in names:
            *directories, path = itertools.accumulate([self.root, *name.split("/")], os.path.join)
            if path not in self._stamps:
                for watched in (*directories, path):
                    self._watcher.add(watched)
                self._store(path, _stamp(path))
                self._edited |= self._stamps[path][0] > self._since

    def _store(self, path, stamp):
        self._stamps[path] = stamp
        if os.path.islink(path):
            self._links.add(path)

    def edited(self):
        """Returns whether a source file or sys.path has changed since this method last returned True."""
        if self.root and self._modules != len(sys.modules):
            self._modules = len(sys.modules)
            # Avoid getattr, which would load lazy modules.
            modules = (object.__getattribute__(m, "__dict__") for m in list(sys.modules.values()) if issubclass(type(m), type(sys)))
            files = (m.get("__file__") for m in modules)
            self.add(filter(None, (self.below(f) for f in files if isinstance(f, str) and "site-packages" not in f)))
        now = time.time_ns()
        for path in self._watcher.changes() & self._stamps.keys() | self._links:
            stamp = _stamp(path)
            if stamp != self._stamps[path]:
                self._store(path, stamp)
                self._edited = True
        if not self._edited and self.path == sys.path:
            return False
        self._since, self.path, self._edited = now, list(sys.path), False
        return True
