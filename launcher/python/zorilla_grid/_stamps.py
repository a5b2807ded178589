"""Detects changed files. Both the pool and its workers use this module, so it imports nothing from the package."""

import os
import stat
import time
import zlib

# A file's times have a limited resolution, so a second write just after the first may not change them.
# The content of a small file is compared too, until its times are older than this.
RESOLUTION = 50_000_000  # nanoseconds
COARSE_RESOLUTION = 2_000_000_000  # nanoseconds, for a file system that stores whole seconds
MAX_COMPARED = 1 << 20  # bytes


def checksum(path, start, length):
    """Returns the CRC of a part of a file, or None if the file cannot be read."""
    try:
        with open(path, "rb") as f:
            f.seek(start)
            return zlib.crc32(f.read(length))
    except OSError:
        return None


class Stamps:
    """Remembers the state of paths. For a directory it records only the type."""

    def __init__(self):
        self._seen = {}  # (stamp, checksum or None), by path

    def changed(self, path):
        """Returns whether a path has changed since the last call for it. A new path counts as previously missing."""
        old, old_sum = self._seen.pop(path, (None, None))
        try:
            info = os.lstat(path)
        except OSError:
            return old is not None
        if stat.S_ISDIR(info.st_mode):
            self._seen[path] = (stat.S_IFDIR, 0), None
            return old != (stat.S_IFDIR, 0)
        stamp = info.st_mode, info.st_size, info.st_mtime_ns, info.st_ctime_ns
        changed_at = info.st_mtime_ns if os.name == "nt" else info.st_ctime_ns  # on Windows, st_ctime is the time of creation
        resolution = RESOLUTION if changed_at % 1_000_000_000 else COARSE_RESOLUTION
        recent = time.time_ns() - changed_at < resolution and stat.S_ISREG(info.st_mode) and info.st_size <= MAX_COMPARED
        new_sum = checksum(path, 0, info.st_size) if recent or stamp == old and old_sum is not None else None
        self._seen[path] = stamp, new_sum if recent else None
        return stamp != old or old_sum is not None and new_sum != old_sum

    def get(self, path):
        """Returns the mode and the size that a path had at the last call of changed; zeros if it was missing."""
        return self._seen.get(path, ((0, 0), None))[0][:2]
