"""Large buffers in arguments and results. The pool and its workers both use this module.

Values are pickled with protocol 5, which leaves large buffers, such as the data of arrays, out of the pickle.
On Linux the pool and the workers on its machine exchange them in segments of shared memory. The sender
copies a buffer into a segment. The receiver maps the segment copy-on-write, so its changes stay private.

A segment is a file without a name (memfd_create) that the pool owns and that workers open through /proc.
The kernel frees it when its last user exits, so a killed process leaves nothing behind. Workers that cannot
open it, such as those in a sandbox or on another host, use their channel instead.

New memory costs several times more than a copy, so the pool reuses segments. Two rules make that safe:

- Every user holds a shared lock on the segment. A mapping holds the lock until it is unmapped, even in a
  forked child. The pool reuses a segment only if it can get the exclusive lock.
- Each use of a segment has a new token in the header. A worker that opens the segment too late gets an error.
"""

import contextlib
import copyreg
import functools
import inspect
import io
import mmap
import os
import pathlib
import pickle
import sys
import time
import weakref

with contextlib.suppress(ImportError):  # without these modules there are no segments
    import ctypes
    import fcntl
    import resource

if __package__:  # a worker imports this module from the directory of its script, and copies the arrays in its results
    from . import _mappings

LARGE = 64 << 10  # buffers and pickles of this many bytes or more are sent separately
MAPPED = 4 << 20  # buffers of this many bytes or more get a mapping of their own; smaller ones are copied
PIECE = 1 << 20  # bytes of a buffer in one frame on a channel
PIECE_MARK = b"\0"  # starts a worker's frame that holds a piece; no pickle starts with it
HEADER = 4096  # bytes of a segment before its data
HUGE_PAGE = 2 << 20
MAX_SEGMENTS = 256  # in all pools of a process; each takes a file descriptor
DESCRIPTOR_SHARE = 8  # segments or downloads take at most 1/DESCRIPTOR_SHARE of the process's file descriptors
SPARE_SHARE = 10  # segments that wait for reuse take at most 1/SPARE_SHARE of the machine's memory
SPARE_TIMEOUT = 60  # seconds for which a segment waits for reuse
SEGMENT_NAME = "zorilla-pool"
MAP_FIXED, MADV_COLLAPSE = 0x10, 25  # Linux's values, which the mmap module lacks
MFD_CLOEXEC = 1

_open_segments = set()  # the files of the segments of all pools


class _OutOfBand:
    """Pickles bytes or a bytearray as a separate buffer, which pickle does not do by itself."""

    def __init__(self, value):
        self._value = value

    def __reduce__(self):
        return type(self._value), (pickle.PickleBuffer(self._value),)


def _reduce_array(value):
    """Returns a reduction that leaves an array's data out of the pickle, or None if numpy's own is right."""
    kind, plain = type(value), sys.modules["numpy"].ndarray
    if kind is plain:  # with protocol 5 a read-only array would stay read-only, and a strided one would be in the pickle
        return None if value.flags.writeable and value.flags.forc else value.copy("A").__reduce_ex__(5)
    if kind is getattr(sys.modules.get("numpy.ma"), "MaskedArray", None):
        return functools.partial(kind, fill_value=value._fill_value, hard_mask=value.hardmask), (value.data, value.mask)
    if all(getattr(kind, name) is getattr(plain, name) for name in ("__reduce__", "__reduce_ex__", "__setstate__")):
        return None if kind in copyreg.dispatch_table else (plain.view, (plain.view(value, plain), kind))
    return None


@functools.lru_cache(None)
def _windows_names():
    """Returns reductions for os.path, and for the functions of os and os.path, by their id.

    They would otherwise be pickled as parts of nt and ntpath, which do not work at a worker.
    """
    if os.name != "nt":
        return {}
    names = {id(os.path): (getattr, (os, "path"))}
    for module in os, os.path:
        for name, value in vars(module).items():
            if inspect.isroutine(value) and value.__module__ in ("nt", "ntpath") and not name.startswith("_"):
                names[id(value)] = getattr, (module, name)
    return names


@functools.lru_cache(None)
def _pickler():
    import cloudpickle  # imported late, so that the command line works without cloudpickle

    class Pickler(cloudpickle.CloudPickler):
        def reducer_override(self, value):
            if issubclass(type(value), getattr(sys.modules.get("numpy"), "ndarray", ())):
                if reduced := __package__ and _mappings.reduce(value) or _reduce_array(value):
                    return reduced
            if type(value) in (pathlib.PosixPath, pathlib.WindowsPath):  # each class works on only one system
                return pathlib.Path, (value.as_posix(),)
            return _windows_names().get(id(value)) or super().reducer_override(value)

    return Pickler


def dumps(value, pickler=None):
    """Returns a value's pickle, and views of its large buffers. A large pickle becomes the first buffer, and None takes its place."""
    if type(value) in (int, float, bool, type(None)):
        return pickle.dumps(value, 5), []
    buffers = []

    def in_band(buffer):
        view = buffer.raw()
        if len(view) < LARGE and not hasattr(view.obj, "out_of_band"):
            return True
        buffers.append(view)
        return False

    if type(value) in (bytes, bytearray) and len(value) >= LARGE:
        value = _OutOfBand(value)
    if type(value) in (str, bytes):
        data = pickle.dumps(value, 5)
    else:
        file = io.BytesIO()
        (pickler or _pickler())(file, 5, buffer_callback=in_band).dump(value)
        data = file.getvalue()
    return (data, buffers) if len(data) < LARGE else (None, [memoryview(data), *buffers])


def loads(data, buffers):
    """Reverses dumps. The value uses the memory of the buffers, so they must be private and writable."""
    buffers = iter(buffers)
    return pickle.loads(data or next(buffers), buffers=buffers)


def pieces(buffer):
    view = memoryview(buffer)
    return (view[start : start + PIECE] for start in range(0, len(view), PIECE))


def allocate(size):
    """Returns a private, writable buffer. A large one takes no memory until it is written."""
    if size < MAPPED:
        return bytearray(size)
    buffer = mmap.mmap(-1, size, access=mmap.ACCESS_COPY)
    with contextlib.suppress(AttributeError, OSError):
        buffer.madvise(mmap.MADV_HUGEPAGE)
    return buffer


@functools.lru_cache(None)
def _libc_mmap():
    function = ctypes.CDLL(None, use_errno=True).mmap
    function.restype = ctypes.c_void_p
    function.argtypes = ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long
    return function


def _create_file():
    """Returns the descriptor of a new segment. Builds of Python for an old C library, such as conda's, lack os.memfd_create."""
    fd = ctypes.CDLL(None, use_errno=True).memfd_create(SEGMENT_NAME.encode(), MFD_CLOEXEC)
    if fd < 0:
        raise OSError(ctypes.get_errno(), "cannot create shared memory")
    return fd


def _map(fd, size, flags):
    """Maps a file into a larger anonymous region. Returns the region and the file's offset in it.

    The mmap module alone cannot align the mapping for huge pages, and it would use a file descriptor for
    as long as the mapping exists.
    """
    region = mmap.mmap(-1, size + HUGE_PAGE, access=mmap.ACCESS_COPY)
    address = ctypes.addressof(ctypes.c_char.from_buffer(region))
    offset = -address % HUGE_PAGE
    if _libc_mmap()(address + offset, size, mmap.PROT_READ | mmap.PROT_WRITE, flags | MAP_FIXED, fd, 0) != address + offset:
        raise OSError(ctypes.get_errno(), "cannot map shared memory")
    return region, offset


@contextlib.contextmanager
def _open(address, flags):
    path, token = address
    if os.readlink(path) != f"/memfd:{SEGMENT_NAME} (deleted)":  # on another host the path may be any file
        raise OSError(f"{path} is not a segment")
    fd = os.open(path, flags)
    try:
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
        if os.pread(fd, len(token), 0) != token:
            raise OSError(f"{path} holds other data")
        yield fd
    finally:
        os.close(fd)


def write(address, view):
    """Copies a buffer into the segment at an address. Raises OSError if the segment is not available."""
    with _open(address, os.O_RDWR) as fd:
        done = 0
        while done < len(view):
            done += os.pwrite(fd, view[done:], HEADER + done)


def read(address, size):
    """Returns a private, writable buffer with a segment's data. Raises OSError if the segment is not available."""
    with _open(address, os.O_RDONLY) as fd:
        if os.fstat(fd).st_size < HEADER + size:
            raise OSError("the segment is too short")
        if size < MAPPED:
            buffer = bytearray(size)
            os.preadv(fd, [buffer], HEADER)
            return buffer
        region, offset = _map(fd, HEADER + size, mmap.MAP_PRIVATE)
        return memoryview(region)[offset + HEADER : offset + HEADER + size]


def is_available(address):
    """Returns whether this process can use the segment at an address, which may be None."""
    try:
        with _open(address, os.O_RDWR):
            return bool(_libc_mmap())
    except (OSError, TypeError, NameError):  # NameError if ctypes is missing
        return False


def descriptor_limit():
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0] % sys.maxsize  # no limit is -1


def _may_add_segment():
    """Returns whether another segment would leave the program enough file descriptors."""
    limit = descriptor_limit()
    if len(_open_segments) >= min(MAX_SEGMENTS, limit // DESCRIPTOR_SHARE):
        return False
    try:
        return len(os.listdir("/proc/self/fd")) < limit - limit // DESCRIPTOR_SHARE
    except OSError:
        return False


class Lease:
    """The right to use a segment for a buffer of some size. It ends when this object is deleted."""

    def __init__(self, address, size, fd):
        self.address, self.size, self._fd = address, size, fd

    def read(self):
        """Works like the function read, even if the process has no free file descriptor."""
        with contextlib.suppress(OSError):
            return read(self.address, self.size)
        buffer = allocate(self.size)
        for index, piece in enumerate(pieces(buffer)):
            if os.preadv(self._fd, [piece], HEADER + index * PIECE) < len(piece):
                raise OSError("the segment is too short")
        return buffer


class _Segment:
    def __init__(self, size):
        unit = LARGE if size < MAPPED else HUGE_PAGE
        self.size = -(-size // unit) * unit
        self.file = open(_create_file(), "r+b", 0)
        self.lease = lambda: None  # a weak reference to the current Lease
        self.used = 0  # time at which the latest lease began
        _open_segments.add(self.file)

    def close(self):
        _open_segments.discard(self.file)
        self.file.close()

    def allocate(self):
        """Allocates the memory now, so that it does not count towards the memory limit of a worker."""
        fd = self.file.fileno()
        os.ftruncate(fd, self.size)
        if self.size >= MAPPED:  # huge pages halve the time to copy and to read; they need Linux 6.1
            for start in range(0, self.size, HUGE_PAGE):
                os.pwrite(fd, b"\0", start)  # the kernel does not collapse an empty range
            region, offset = _map(fd, self.size, mmap.MAP_SHARED)
            with region, contextlib.suppress(OSError):
                region.madvise(MADV_COLLAPSE, offset, self.size)
        os.posix_fallocate(fd, 0, self.size)

    def renew(self, size):
        """Returns a new lease, or None if a process still has the segment open or mapped."""
        fd, token = self.file.fileno(), os.urandom(16)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return None
        os.pwrite(fd, token, 0)
        fcntl.flock(fd, fcntl.LOCK_UN)
        lease = Lease((f"/proc/{os.getpid()}/fd/{fd}", token), size, fd)
        self.lease, self.used = weakref.ref(lease), time.monotonic()
        return lease


class Segments:
    """The segments of one pool. Only one thread may use it."""

    def __init__(self):
        self._segments = []  # least recently leased first
        self._memory = 0  # the machine's memory in bytes, or 0 if segments do not work here
        self._probe = None
        with contextlib.suppress(AttributeError, NameError, OSError):  # this is not Linux, or /proc is missing
            memory, segment = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE, _Segment(HEADER)
            self._segments.append(segment)
            segment.allocate()
            lease = segment.renew(0)
            with _open(lease.address, os.O_RDONLY) as fd:
                region, _ = _map(fd, HEADER, mmap.MAP_PRIVATE)
            with region:
                if not segment.renew(0):  # in an emulation of Linux, a mapping may not hold its lock
                    self._memory, self._probe = memory, lease

    def probe(self):
        """Returns an address with which a worker can test its access, or None if there are no segments."""
        return self._probe and self._probe.address

    def lease(self, size):
        """Returns a Lease, or None if no segment is available. Leases cover at most half of the machine's memory."""
        needed = HEADER + size
        for segment in reversed(self._segments):
            if needed <= segment.size <= 2 * needed and not segment.lease() and (lease := segment.renew(size)):
                self._segments.remove(segment)
                self._segments.append(segment)
                return lease
        self.trim()
        if needed + sum(s.size for s in self._segments if s.lease()) > self._memory // 2:
            return None
        if not _may_add_segment():
            self._close([s for s in self._segments if not s.lease()][:1])
            if not _may_add_segment():
                return None
        try:
            segment = _Segment(needed)
            self._segments.append(segment)
            segment.allocate()
            return segment.renew(size)
        except OSError:
            self._close(self._segments)
            return None

    def trim(self):
        """Closes old and surplus segments that have no lease. A segment that is still mapped lives until it is unmapped."""
        spare = [s for s in self._segments if not s.lease()]
        excess = sum(s.size for s in spare) - self._memory // SPARE_SHARE
        for segment in spare:
            if excess > 0 or time.monotonic() - segment.used > SPARE_TIMEOUT:
                excess -= segment.size
                self._close([segment])

    def close(self):
        for segment in self._segments:
            segment.close()

    def _close(self, segments):
        """Closes those of the given segments that have no lease."""
        for segment in [s for s in segments if not s.lease()]:
            self._segments.remove(segment)
            segment.close()
