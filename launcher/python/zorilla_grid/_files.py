"""Synchronizes the user's project with the workers' directories. This is the pool's side; _directory.py is the worker's."""

import base64
import itertools
import os
import posixpath
import re
import shutil
import stat
import tempfile
import time

from ._mappings import is_mapped
from ._stamps import COARSE_RESOLUTION, RESOLUTION, Stamps
from ._watcher import Watcher

MAX_SENT = 64 << 20  # bytes in one update; a larger change starts new workers, which share the transfer
MAX_IN_MEMORY = 16 << 20  # bytes of a worker's file that are buffered in memory; a larger file is buffered on disk
# Windows refuses such a part of a path, changes it, or takes it for a device or for a stream of another file.
NOT_ON_WINDOWS = re.compile(r'[<>:"|?*\0-\37]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d) *(\.|$)', re.IGNORECASE)


def _names(directory):
    try:
        return set(os.listdir(directory)) - {"__pycache__"}
    except OSError:
        return set()


def _has_content(path, content):
    content.seek(0)
    with open(path, "rb") as f:
        while data := content.read(1 << 20):
            if f.read(len(data)) != data:
                return False
        return not f.read(1)


def _remove(path):
    if os.name == "nt":  # Windows cannot remove a read-only file
        os.chmod(path, stat.S_IWRITE)
    os.remove(path)


def new_content():
    """Returns a buffer for a file that arrives from a worker."""
    return tempfile.SpooledTemporaryFile(MAX_IN_MEMORY)


class Conflict(Exception):
    """A worker's change cannot be applied on this machine. The message gives the reason."""


class Files:
    """The files that workers have, and a log of their changes.

    A name is a path in a worker's directory. Each change has a version, which counts from 1. A worker
    at version N has all changes up to and including N.
    """

    def __init__(self):
        self.version = 0  # version of the newest change
        self.edited = 0  # the version of the newest change that was not made by a call
        self.listed = False  # the zorilla process has listed the files at least once
        self._paths = {}  # the local path of each name; None for a directory that exists only at the workers
        self._sent = set()  # the names that new workers get; calls may have written others
        self._read_only = set()  # the names of read-only inputs, which the workers of a host share
        self._directories = {}  # the entries of each directory by its path; None if the entries may be outdated
        self._outdated = set()  # the directories that have None there
        self._names_of = {}  # the names of each local path
        self._stamps = Stamps()
        self._watcher = Watcher(is_worker=False)
        self._changes = {}  # the version of a name's last change and the worker that has it, oldest first
        self._created = False  # calls have created files since the last listing
        self._checked_at = 0  # time of the last check, in nanoseconds

    def close(self):
        self._watcher.close()

    def _set_path(self, name, path):
        self._paths[name] = path
        if path:
            self._names_of.setdefault(path, set()).add(name)
            self._watcher.add(path)

    def _log(self, name, worker=None, by_call=False):
        self.version += 1
        self._changes.pop(name, None)
        self._changes[name] = self.version, worker
        if not by_call:
            self.edited = self.version

    def check(self, with_created):
        """Records changed files, and returns whether the files must be listed again.

        If with_created is true, files that calls have created also require a new listing.
        """
        self._checked_at = time.time_ns()
        stale = not self.listed or with_created and self._created
        selected = self._watcher.changes()
        for path in selected & self._names_of.keys():
            if self._stamps.changed(path):
                for name in self._names_of[path]:
                    self._log(name, by_call=is_mapped(path))
                    stale |= name.endswith((".gitignore", ".zorillaignore")) or stat.S_ISLNK(self._stamps.get(path)[0])
        stale |= self._check_entries(selected)
        self._created &= not stale
        return stale

    def _check_entries(self, selected):
        """Returns whether a directory has gained or lost an entry. selected has the paths that may have changed."""
        changed = False
        listed = selected & self._directories.keys() | self._outdated
        self._outdated = set()
        for path in listed:
            old = self._directories[path]
            self._directories[path] = _names(path)
            changed |= self._directories[path] != old

        for path in selected:
            directory, name = os.path.split(path)
            entries = self._directories.get(directory)
            if entries is None or directory in listed:
                continue
            exists = name != "__pycache__" and os.path.lexists(path)
            changed |= exists != (name in entries)
            (entries.add if exists else entries.discard)(name)
        return changed

    def set_list(self, encoded):
        """Stores the file list from the zorilla process. See the Go function listFiles for its format."""
        fields = [os.fsdecode(field) for field in base64.b64decode(encoded).split(b"\0")]
        before, self._sent = self._sent, set()
        for kind, name, path in zip(fields[0::3], fields[1::3], fields[2::3]):
            self._sent.add(name)
            self._set_path(name, path or None)
            if kind == "r":
                self._read_only.add(name)
            if path and name not in before:
                self._add(name, path)
        for name in before - self._sent:
            self._log(name)
        self.listed = True

    def _add(self, name, path):
        changed = self._stamps.changed(path)
        if self.listed and not changed and name in self._changes:
            self._log(name, self._changes[name][1], by_call=True)
        elif self.listed:
            self._log(name)
        if stat.S_ISDIR(self._stamps.get(path)[0]) and path not in self._directories:
            names = _names(path)
            try:
                modified = os.stat(path).st_mtime_ns
            except OSError:
                modified = self._checked_at
            resolution = RESOLUTION if modified % 1_000_000_000 else COARSE_RESOLUTION
            self._directories[path] = names if modified < self._checked_at - resolution else None  # else the list may lack an entry
            if self._directories[path] is None:
                self._outdated.add(path)

    def update(self, worker, version):
        """Returns the changes since version for Directory.update, or None if the worker must be replaced."""
        newer = itertools.takewhile(lambda name: self._changes[name][0] > version, reversed(self._changes))
        entries, room = [], MAX_SENT
        for name in sorted(name for name in newer if self._changes[name][1] != worker):
            path = self._paths[name]
            mode, size = self._stamps.get(path) if path else (stat.S_IFDIR, 0)
            if name not in self._sent and not stat.S_ISDIR(mode):
                mode = size = 0
            room -= size
            if room < 0 or stat.S_ISLNK(mode) or name in self._read_only:
                return None
            data = None
            if stat.S_ISREG(mode):
                try:
                    with open(path, "rb") as f:
                        data = f.read()
                    if os.name == "nt":  # Windows has no executable bits
                        mode = stat.S_IFREG | (0o755 if data.startswith((b"#!", b"\x7fELF")) else 0o644)
                except OSError:
                    mode = 0
            entries.append((name, mode, data))
        return entries

    def _path(self, name):
        """Returns the local path of a name."""
        directory = name
        while directory and directory not in self._paths:
            directory = posixpath.dirname(directory)
        rest = name[len(directory) :].lstrip("/").replace(os.sep, "/").split("/")
        if not self._paths.get(directory) or ".." in rest or name.startswith("/"):
            raise Conflict("the file is outside the project")
        if os.name == "nt" and any(map(NOT_ON_WINDOWS.search, rest)):
            raise Conflict("Windows does not allow this name")
        return os.path.normpath(os.path.join(self._paths[directory], *rest))

    def write(self, worker, name, how, detail, version, content):
        """Applies a worker's change on this machine. Raises Conflict or OSError if that is impossible."""
        if how == "unreadable":
            raise Conflict(detail)
        path = self._path(name)
        known = name in self._paths
        if known and self._stamps.changed(path):
            self._log(name)
        last, holder = self._changes.get(name, (0, None))
        exists = os.path.lexists(path)
        # current is true if the call changed the newest version of the file.
        current = holder == worker or last <= version and (name in self._sent or not exists)
        if how == "directory":
            os.makedirs(path, exist_ok=True)
        elif how == "appended":
            self._copy(content, path, "ab")
        elif how == "removed" and not exists:
            pass
        elif how == "removed" and os.path.isdir(path) and not os.path.islink(path):
            os.rmdir(path)
        elif how == "link" and os.path.islink(path) and os.readlink(path) == detail:
            pass
        elif how in ("changed", "replaced") and os.path.isfile(path) and _has_content(path, content):
            os.chmod(path, detail)
        elif exists and not known:
            self._refuse(content, path, how, "a local file of that name exists, and it was not sent to the worker")
        elif exists and not current and how != "replaced":
            self._refuse(content, path, how, "the file was changed at the same time, locally or by another call")
        else:
            if exists and (how in ("removed", "link") or os.path.islink(path) or not os.access(path, os.W_OK)):
                _remove(path)
            if how == "link":
                os.symlink(detail, path)
            elif how != "removed":
                self._copy(content, path, "wb")
                os.chmod(path, detail)
        self._set_path(name, path)
        self._stamps.changed(path)
        self._log(name, worker if current else None, by_call=True)
        self._created |= name not in self._sent
        siblings = self._directories.get(os.path.dirname(path))
        if siblings is not None:
            (siblings.discard if how == "removed" else siblings.add)(os.path.basename(path))

    @staticmethod
    def _copy(content, path, mode):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        content.seek(0)
        with open(path, mode) as f:
            shutil.copyfileobj(content, f)

    def _refuse(self, content, path, how, why):
        """Saves the worker's version of a file next to the local one, and raises Conflict."""
        if how in ("changed", "replaced"):
            beside = next(p for n in itertools.count(1) if not os.path.lexists(p := f"{path}.zorilla-{n}"))
            self._copy(content, beside, "xb")
            why += f"; the call's version was saved as {beside}"
        raise Conflict(why)


def is_lost(path, modified):
    """Returns whether a file that a call wrote by an absolute path was meant for this machine, but is missing.

    The file is present if the worker shares this file system. A path that is not writable on this machine
    was not meant for it.
    """
    directory = os.path.dirname(path)
    _names(directory)  # an NFS client then notices new files
    try:
        with open(path, "rb") as f:
            return os.fstat(f.fileno()).st_mtime_ns < modified
    except OSError:
        while not os.path.exists(directory) and directory != os.path.dirname(directory):
            directory = os.path.dirname(directory)
        return directory != os.path.dirname(directory) and os.access(directory, os.W_OK)
