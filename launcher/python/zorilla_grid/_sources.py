"""Detects when a module of the project is edited."""

import os
import sys
import time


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
        self._modules = 0
        self._edited = False

    def below(self, path):
        """Returns path relative to the root, or None if it is outside the project or in site-packages."""
        path, root = os.path.join(os.path.realpath(path), ""), os.path.join(self.root, "")
        if path.startswith(root) and "site-packages" not in path:
            return path[len(root) : -1].replace(os.sep, "/")
        return None

    def add(self, names):
        for name in names:
            path = os.path.join(self.root, name)
            if path not in self._stamps:
                self._stamps[path] = stamp = _stamp(path)
                self._edited |= stamp[0] > self._since

    def edited(self):
        """Returns whether a source file or sys.path has changed since this method last returned True."""
        if self.root and self._modules != len(sys.modules):
            self._modules = len(sys.modules)
            # Avoid getattr, which would load lazy modules.
            modules = (object.__getattribute__(m, "__dict__") for m in list(sys.modules.values()) if issubclass(type(m), type(sys)))
            files = (m.get("__file__") for m in modules)
            self.add(filter(None, (self.below(f) for f in files if isinstance(f, str) and "site-packages" not in f)))
        now, stamps = time.time_ns(), {path: _stamp(path) for path in self._stamps}
        if not self._edited and stamps == self._stamps and self.path == sys.path:
            return False
        self._since, self._stamps, self.path, self._edited = now, stamps, list(sys.path), False
        return True
