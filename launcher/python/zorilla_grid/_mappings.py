"""Arrays in memory-mapped files. The pool and its workers both use this module.

A worker on the pool's machine maps the same file, so nothing is copied and writes reach the file. Any other worker
gets a copy. The copy is read-only, because writes to it would be lost.

A call is pickled before its worker is known. The pickle therefore has a Mapping in place of an out-of-band buffer,
and the worker passes the whole array as that buffer. Its elements are raw bytes until the pickle gives them a type.
"""

import contextlib
import functools
import mmap
import os
import pickle
import socket
import sys
import weakref

MIN_READ_ONLY = 64 << 10  # a read-only array of fewer bytes is copied like any other
HINT = "hint: this worker has a copy of the numpy.memmap, and cannot write to its file; return the values, and store them in the main program"

_files = weakref.WeakKeyDictionary()  # in the pool: the result of _locate for each mmap object
_opened = weakref.WeakValueDictionary()  # in a worker: the mmap objects, each of which takes a file descriptor
_has_copies = False  # this worker has got a copy of a mapped array


@functools.lru_cache(None)
def _machine():
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id") as f:
        return f.read()
    return socket.gethostname()


def _identity(info):
    return _machine(), info.st_dev, info.st_ino


def _mapped_file(address):
    """Returns the inode and the path of the file that is mapped at an address, or None if the system does not show it."""
    with contextlib.suppress(OSError), open("/proc/self/maps", "rb") as lines:
        for line in lines:
            span, _, _, _, inode, *path = line.split(None, 5)
            start, end = (int(number, 16) for number in span.split(b"-"))
            if start <= address < end:
                return int(inode), os.fsdecode(b"".join(path).rstrip(b"\n"))
    return None


def _locate(root):
    """Returns a path and the identity of a memmap's file, or None. The file may have been renamed, replaced or removed."""
    mapped = _mapped_file(root.ctypes.data)
    with contextlib.suppress(OSError, TypeError):  # TypeError if the file has no name
        info = os.stat(root.filename)
        if not mapped or mapped == (info.st_ino, os.path.realpath(root.filename)):
            return os.fspath(root.filename), _identity(info)

    descriptors = f"/proc/{os.getpid()}/fd"  # an mmap object keeps its file open
    with contextlib.suppress(OSError):
        for path in (os.path.join(descriptors, name) for name in os.listdir(descriptors)):
            with contextlib.suppress(OSError):
                if (os.stat(path).st_ino, os.readlink(path)) == mapped:
                    return path, _identity(os.stat(path))
    return None


class Mapping(bytearray):
    """Stands for a mapped array in a pickle. Its own bytes are random, because the file may change at any time."""

    out_of_band = True

    def __init__(self, array, root):
        super().__init__(os.urandom(16))
        self.array = array
        self.layout = array.shape, array.itemsize, "F" if array.flags.fnc else "C"
        self.address = None  # the arguments of map_file after the layout

        if root.base not in _files:
            _files[root.base] = _locate(root)
        if file := _files[root.base]:
            self.address = *file, root.offset + array.ctypes.data - root.ctypes.data, array.strides, array.flags.writeable

    def data(self):
        """Returns the bytes for a copy. Raises MemoryError if this machine has no room for them."""
        with contextlib.suppress(AttributeError, ValueError):  # the system does not report its memory
            if self.array.nbytes > os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE // 4:
                raise MemoryError(
                    f"a numpy.memmap of {self.array.nbytes >> 20} MiB is too large to copy to a worker that cannot map its file\n"
                    f"hint: pass each call only its slice, or open the file in the call"
                )
        return self.array.view(f"V{self.array.itemsize}").ravel(self.layout[2]).view("B").data


def is_mapped(path):
    """Returns whether calls have got a file as a mapped array."""
    return any(file and file[0] == path for file in list(_files.values()))


def reduce(value):
    """Returns the reduction of an array that is part of a numpy.memmap, or None for any other array."""
    numpy, root = sys.modules["numpy"], value
    while not isinstance(getattr(root, "base", None), (mmap.mmap, type(None))):
        root = root.base
    is_shared = isinstance(root, numpy.memmap) and root.base is not None and root.mode != "c"
    if not is_shared or type(value) is getattr(sys.modules.get("numpy.ma"), "MaskedArray", None):  # its data comes here later
        return None

    array = numpy.ndarray.view(value, numpy.ndarray)
    if array.dtype.hasobject or array.nbytes < (1 if array.flags.writeable else MIN_READ_ONLY):
        return None
    arguments = pickle.PickleBuffer(Mapping(array, root)), array.dtype, type(value)
    attributes = {name: item for name, item in getattr(value, "__dict__", {}).items() if not isinstance(item, mmap.mmap)}
    return numpy.ndarray.view, arguments, attributes or None, None, None, lambda target, state: vars(target).update(state)


def map_file(layout, path, identity, offset, strides, writable):
    """Returns the array of a Mapping. Raises OSError if this process cannot open its file."""
    import numpy

    info = os.stat(path)
    if _identity(info) != identity:
        raise OSError(f"{path} is another file")
    key = identity, writable, info.st_size
    region = _opened.get(key)
    if region is None:
        with open(path, "r+b" if writable else "rb") as f:
            region = _opened[key] = mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_WRITE if writable else mmap.ACCESS_READ)
    shape, itemsize, _ = layout
    return numpy.ndarray(shape, f"V{itemsize}", region, offset, strides)


def load_copy(layout, buffer):
    """Returns the array of a Mapping, from the result of its method data."""
    global _has_copies
    import numpy

    _has_copies = True
    shape, itemsize, order = layout
    return numpy.ndarray(shape, f"V{itemsize}", memoryview(buffer).toreadonly(), order=order)


def explain(error):
    """Adds a hint to numpy's error for a write to a read-only array, if that may be a copy of a mapped one."""
    if _has_copies and type(error) is ValueError and "read-only" in str(error):
        error.args = (f"{error}\n{HINT}",)
