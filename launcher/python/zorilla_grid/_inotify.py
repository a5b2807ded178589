"""Linux's inotify, which the standard library lacks. Both the pool and its workers use this module."""

from __future__ import annotations

import contextlib
import os
import select
import struct
import sys
from typing import NamedTuple

EVENT = struct.Struct("iIII")  # the watch, the mask, a cookie, and the length of the name that follows
IN_MODIFY = 0x2
IN_ATTRIB = 0x4
IN_CLOSE_WRITE = 0x8  # also reported when the last shared mapping of a file ends
IN_OPEN = 0x20
IN_MOVE = 0xC0
IN_CREATE = 0x100
IN_DELETE = 0x200
IN_DELETE_SELF = 0x400
IN_MOVE_SELF = 0x800
IN_Q_OVERFLOW = 0x4000
IN_DONT_FOLLOW = 0x2000000
CHANGES = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE | IN_MOVE | IN_CREATE | IN_DELETE | IN_DELETE_SELF | IN_MOVE_SELF

# The file systems that only this kernel changes, by their numbers in statfs(2). On any other, such as NFS, Lustre
# or FUSE, inotify accepts a watch but misses the changes that other hosts make.
LOCAL_FILE_SYSTEMS = {
    0x9123683E: "btrfs",
    0xEF53: "ext4",
    0xF2F52010: "f2fs",
    0x794C7630: "overlayfs",
    0x01021994: "tmpfs",
    0x58465342: "xfs",
    0x2FC12FC1: "zfs",
}


class Events(NamedTuple):
    changed: set[tuple[int, str]]  # a watch and the name of an entry; the name is empty for the watched inode itself
    opened: set[int]  # watches


class Inotify:
    """One queue of events."""

    def __init__(self, share: int) -> None:
        """Raises OSError or ImportError if inotify is not available.

        The user's other programs need watches too, so this queue takes at most 1/share of the user's limit.
        """
        if sys.platform != "linux":
            raise OSError("inotify needs Linux")
        import ctypes  # some builds of Python lack it

        self._libc = ctypes.CDLL(None)
        self._statfs = (ctypes.c_ulong * 32)()  # larger than struct statfs, whose first field is the type
        self._is_local: dict[int, bool] = {}  # by device
        self._watches: set[int] = set()
        with open("/proc/sys/fs/inotify/max_user_watches", "rb") as f:
            self._most_watches = int(f.read()) // share

        with contextlib.ExitStack() as opened:
            self._mounts = opened.enter_context(open("/proc/self/mountinfo", "rb", 0))
            fd = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
            if fd < 0:
                raise OSError("no inotify instance is available")
            self._events = opened.enter_context(open(fd, "rb", 0))
            self._files = opened.pop_all()

        self._poll = select.poll()
        self._poll.register(self._events, select.POLLIN)
        self._poll.register(self._mounts, select.POLLPRI)

    def close(self) -> None:
        self._files.close()

    def add(self, path: str, device: int, with_opens: bool) -> int | None:
        """Returns the watch of a path's inode, or None if a watch is not available or would miss changes."""
        if len(self._watches) >= self._most_watches or not self._is_on_local_file_system(path, device):
            return None

        mask = CHANGES | IN_OPEN if with_opens else CHANGES
        watch: int = self._libc.inotify_add_watch(self._events.fileno(), os.fsencode(path), mask | IN_DONT_FOLLOW)
        if watch < 0:
            return None
        self._watches.add(watch)
        return watch

    def _is_on_local_file_system(self, path: str, device: int) -> bool:
        if device not in self._is_local:
            try:
                fd = os.open(path, os.O_PATH | os.O_NOFOLLOW)  # statfs would follow a link to another file system
            except OSError:
                return False
            has_type = self._libc.fstatfs(fd, self._statfs) == 0
            os.close(fd)
            self._is_local[device] = has_type and self._statfs[0] in LOCAL_FILE_SYSTEMS
        return self._is_local[device]

    def remove(self, watch: int) -> None:
        self._watches.remove(watch)
        self._libc.inotify_rm_watch(self._events.fileno(), watch)  # fails if the inode is gone, and the watch with it

    def read(self) -> Events | None:
        """Returns the new events, or None if they are incomplete, because the queue has overflowed or the mounts have changed."""
        ready = dict(self._poll.poll(0))
        is_complete = self._mounts.fileno() not in ready
        if not is_complete:
            self._is_local.clear()  # a new mount may reuse a device number

        events = Events(set(), set())
        while ready and (data := self._events.read(1 << 16)):
            end = 0
            while end < len(data):
                watch, mask, _, length = EVENT.unpack_from(data, end)
                end += EVENT.size + length
                if mask == IN_OPEN:
                    events.opened.add(watch)
                else:
                    events.changed.add((watch, os.fsdecode(data[end - length : end].rstrip(b"\0"))))
                if mask & IN_Q_OVERFLOW:
                    is_complete = False
        return events if is_complete else None
