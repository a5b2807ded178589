"""The process in one slot of a pool. Its standard input is a socket that leads to the pool.

This file runs as a script. Up to its first message it must work in any Python 3, so that it can report
a version mismatch.

    worker                                            pool
    hello VERSION FILES                         -->
                                                <--   setup PATH PROGRAM PROBE
    warning TEXT                                -->
    started SHARES_MEMORY                       -->
                                                <--   call 0, of the initializer
    ready TRACEBACK                             -->
                                                <--   call NUMBER IS_CHUNK VALUES KEYWORDS BINDINGS BLOBS
                                                <--   update VERSION ENTRIES
                                                <--   closing, before the last call
    need NUMBER INDEX                           -->
                                                <--   blob NUMBER INDEX SIZE, and frames with its bytes
    print STREAM BYTES                          -->
    data BYTES, of the next file                -->
    wrote NAME HOW DETAIL VERSION               -->
    elsewhere PATH MODIFIED                     -->
    back NUMBERS                                -->
    lease SIZES, of the result's buffers        -->
                                                <--   leased ADDRESSES
    pieces SIZE, and frames with a buffer       -->
    result NUMBER DATA SHARED TRACEBACK SECONDS -->

A blob is a large buffer in an argument. _buffers.py explains how buffers are passed in shared memory.
A binding is a global of the user's program: see _globals.py.
"""

import collections
import contextlib
import fcntl
import io
import itertools
import mmap
import os
import pickle
import queue
import shutil
import socket
import struct
import sys
import threading
import time
import traceback

_buffers = _mappings = None  # the modules, which main imports when the version of Python is known to match

LENGTH = struct.Struct("<Q")
DISCONNECTED = 75  # exit status when the channel closes; the pool does not blame a call for it
SLOW = 0.3  # seconds after which the calls queued behind a running call are returned to the pool
SLOW_PREAMBLE = 60  # seconds after which the user is told that the start of the script has not ended
MAX_PRINTED = 16 << 20  # limit on the bytes that one call prints, and on the characters of its traceback
MAX_CACHED = 256 << 20  # bytes of blobs that a worker caches in addition to those of its latest calls
MIN_CACHED = 8  # number of blobs that a worker caches despite MAX_CACHED, if the disk has room
MAX_DOWNLOADS = 64  # limit on the blobs that a worker requests in advance; each takes a file descriptor
CACHE_PAUSE = 60  # seconds for which a worker caches nothing after a write has failed
MAX_FILES = 5000  # limit on the project's Python files that the pool watches


class Channel:
    def __init__(self):
        self._socket = socket.socket(socket.AF_UNIX, fileno=os.dup(0))
        self._frames = self._socket.makefile("rb", 1 << 16)
        self._lock = threading.RLock()  # a signal handler may print
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)

    def send(self, *message):
        data = pickle.dumps(message, 4)
        self._write(LENGTH.pack(len(data)) + data)

    def send_buffer(self, view):
        self.send("pieces", len(view))
        for piece in _buffers.pieces(view):
            self._write(LENGTH.pack(1 + len(piece)) + _buffers.PIECE_MARK, piece)

    def _write(self, *parts):
        try:
            with self._lock:
                for part in parts:
                    self._socket.sendall(part)
        except OSError:
            os._exit(DISCONNECTED)

    def receive(self):
        return self._read(*LENGTH.unpack(self._read(LENGTH.size)))

    def receive_pieces(self, size):
        while size:
            piece = self.receive()
            size -= len(piece)
            yield piece

    def _read(self, length):
        with contextlib.suppress(OSError):
            data = self._frames.read(length)
            if len(data) == length:
                return data
        os._exit(DISCONNECTED)  # exit even if a call has left threads running


class Printer(io.BufferedIOBase):
    """The buffer of sys.stdout or sys.stderr. It sends a call's output to the pool, before the call's result."""

    def __init__(self, channel, stream):
        self._channel, self._stream, self._real = channel, stream, getattr(sys, stream)
        self._pid = os.getpid()
        self._count = 0
        self.name, self.mode = "<%s>" % stream, "wb"
        self.muted = False
        self.text = self._replaced = None
        self.install()

    def install(self):
        """Sets the stream in sys. It replaces a wrapper that the script has set, because the pool prints through that too."""
        current = getattr(sys, self._stream)
        if self.text is None or current is not self.text:
            self._replaced = current  # freeing it could close the descriptor
            self.text = io.TextIOWrapper(self, "utf-8", "backslashreplace", line_buffering=True)
            setattr(sys, self._stream, self.text)

    def writable(self):
        return True

    def fileno(self):
        return self._real.fileno()

    def close(self):
        """Does nothing, because later calls print too."""

    def write(self, data):
        data = bytes(data)
        if os.getpid() != self._pid:  # a forked child must not use the channel
            self._real.buffer.write(data)
            self._real.flush()
        elif not self.muted:
            if self._count < MAX_PRINTED:
                self._channel.send("print", self._stream, data[: MAX_PRINTED - self._count])
            self._count += len(data)
        return len(data)

    def end_call(self):
        for text in self.text, self._real, getattr(sys, self._stream):  # a call may have replaced the stream
            try:
                text.flush()
            except Exception:  # or closed it
                pass
        over, self._count = self._count - MAX_PRINTED, 0
        if over > 0:
            self._channel.send("print", "stderr", "\nzorilla: a call printed %d more bytes, which are not shown\n" % over)


class Blobs:
    """Downloads blobs into a cache that the workers of a host share. The first worker to lock a missing blob downloads it."""

    def __init__(self, channel):
        self._channel, self._dir = channel, os.environ["ZORILLA_CHANNEL_DIR"]
        self._uncached = queue.SimpleQueue()  # the blob that get has requested without a cache file
        self._running = 0  # number of the latest call that has asked for a blob
        self._lock = threading.Lock()
        self._downloads = {}  # locked cache files by call number and index
        self._own = collections.OrderedDict()  # size and latest call of each blob that this worker wrote, least recently used first
        self._bytes = 0
        self._paused_until = 0
        self._most_downloads = min(MAX_DOWNLOADS, _buffers.descriptor_limit() // _buffers.DESCRIPTOR_SHARE)
        self._most_free = 0  # the most free disk space seen so far, in bytes

    def prefetch(self, number, blobs):
        """Starts the downloads for a queued call, so that the link stays busy while earlier calls run."""
        for index, (size, _, digest, _) in enumerate(blobs):
            if digest and len(self._downloads) < self._most_downloads:
                self._request(number, index, size, digest)

    def get(self, number, index, size, address, digest, layout):
        """Returns a private, writable copy of a blob. With a layout it returns a mapped array instead."""
        if not layout:
            return self._copy(number, index, size, address, digest)
        if address:
            with contextlib.suppress(OSError):
                return _mappings.map_file(layout, *address)
        return _mappings.load_copy(layout, self._copy(number, index, size, None, digest))

    def _copy(self, number, index, size, address, digest):
        self._running = number
        with contextlib.suppress(OSError):
            if address:
                return _buffers.read(address, size)
            if digest:
                self._request(number, index, size, digest)
                return self._read_cached(size, digest)
        self._channel.send("need", number, index)  # the disk is full, or the worker that was downloading it has died
        return self._uncached.get()

    def _read_cached(self, size, digest):
        with open(os.path.join(self._dir, digest), "rb") as f:
            fcntl.flock(f, fcntl.LOCK_SH)  # waits for the download
            fcntl.flock(f, fcntl.LOCK_UN)  # a memory map would hold the file open, and with it the lock
            if os.fstat(f.fileno()).st_size != size:
                raise OSError("the download is incomplete")
            if size > 16 << 20 and f.fileno() < _buffers.descriptor_limit() // 2:  # the map takes a descriptor
                return mmap.mmap(f.fileno(), size, access=mmap.ACCESS_COPY)
            buffer = bytearray(size)
            f.readinto(buffer)
            return buffer

    def receive(self, number, index, size):
        """Reads a requested blob from the channel."""
        pieces = self._channel.receive_pieces(size)
        f = self._downloads.pop((number, index), None)
        if f is None:
            buffer, start = _buffers.allocate(size), 0
            for piece in pieces:
                buffer[start : start + len(piece)] = piece
                start += len(piece)
            self._uncached.put(buffer)
            return
        with f:
            try:
                for piece in pieces:
                    while piece:
                        piece = piece[f.write(piece) :]
            except OSError:
                self._paused_until = time.monotonic() + CACHE_PAUSE
                collections.deque(pieces, 0)  # discard the rest
                with contextlib.suppress(OSError):
                    f.truncate(0)
            fcntl.flock(f, fcntl.LOCK_UN)  # a forked child may have the file open too

    def _request(self, number, index, size, digest):
        """Requests a blob for the cache, unless it is there or a worker is downloading it."""
        with self._lock, contextlib.suppress(OSError), contextlib.ExitStack() as opened:
            if digest in self._own:
                self._own[digest] = size, max(number, self._own.pop(digest)[1])
            if time.monotonic() < self._paused_until or (number, index) in self._downloads:
                return
            os.makedirs(self._dir, 0o700, exist_ok=True)
            f = opened.enter_context(open(os.path.join(self._dir, digest), "ab", 0))
            if os.fstat(f.fileno()).st_size == size:
                return
            fcntl.flock(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
            opened.callback(fcntl.flock, f, fcntl.LOCK_UN)
            written = os.fstat(f.fileno()).st_size
            if written == size:
                return
            if written:  # an earlier writer was killed
                f.truncate(0)
            if not self._make_room(size):
                return
            if digest not in self._own:
                self._bytes += size
                self._own[digest] = size, number
            self._downloads[number, index] = f
            opened.pop_all()
            self._channel.send("need", number, index)

    def _make_room(self, size):
        """Evicts blobs of earlier calls, and returns whether the disk has room for size more bytes.

        Half of the free space is left for the files of calls, and for the downloads of the host's other workers.
        """
        free = shutil.disk_usage(self._dir).free
        self._most_free = max(self._most_free, free)
        while free - size < self._most_free // 2 or self._bytes > MAX_CACHED and len(self._own) > MIN_CACHED:
            if not self._own or next(iter(self._own.values()))[1] >= self._running:
                break
            old, (freed, _) = self._own.popitem(last=False)
            self._bytes -= freed
            free += freed
            with contextlib.suppress(OSError):
                os.remove(os.path.join(self._dir, old))
        return free >= size


class Worker:
    def __init__(self, channel, directory, main, shares_memory):
        self._channel, self._directory, self._main, self._shares_memory = channel, directory, main, shares_memory
        self._updates = collections.deque()
        self._calls, self._leased = queue.SimpleQueue(), queue.SimpleQueue()
        self._blobs = Blobs(channel)
        self._printers = Printer(channel, "stdout"), Printer(channel, "stderr")
        self._began = None  # time at which the running call had its arguments, or None
        self._returning = threading.Lock()  # no call may start while calls are returned: the pool blames a crash on the first call
        for target in self._read, self._return_queued_calls:
            threading.Thread(target=target, daemon=True).start()

    def _read(self):
        try:
            while True:
                name, *fields = pickle.loads(self._channel.receive())
                if name == "call":
                    if fields[-1]:
                        self._blobs.prefetch(fields[0], fields[-1])
                    self._calls.put(fields)
                elif name == "blob":
                    self._blobs.receive(*fields)
                elif name == "leased":
                    self._leased.put(*fields)
                elif name == "closing":
                    self._directory.examine_all()
                else:
                    self._updates.append(fields)
        finally:  # out of memory
            traceback.print_exc()
            os._exit(1)

    def _return_queued_calls(self):
        while True:
            time.sleep(SLOW)
            with self._returning:
                numbers = []
                while self._began and time.monotonic() - self._began > SLOW and not self._calls.empty():
                    numbers.append(self._calls.get()[0])
                if numbers:
                    self._channel.send("back", numbers)

    def _load(self, number, is_chunk, values, keywords, bindings, blobs):
        """Updates the globals for a call, and returns its function, its arguments and its keyword arguments."""
        bindings = [binding for binding in bindings if self._main.is_new(binding)]
        places = (value[-1] for value in values + bindings if type(value) is tuple) if blobs else ()
        buffers = {index: self._blobs.get(number, index, *blobs[index]) for place in places for index in range(*place)}
        self._began = time.monotonic()
        for binding in bindings:
            self._main.bind(binding, buffers)
        fn, *args = [_buffers.loads(v[0], map(buffers.get, range(*v[1]))) if type(v) is tuple else v for v in values]
        if is_chunk:
            return _call_each, (fn, *args), {}
        named = len(args) - len(keywords)
        return fn, args[:named], dict(zip(keywords, args[named:]))

    def _call(self, *call):
        """Returns the pickle and the buffers of a result, or those of an exception and its traceback."""
        try:
            return self._main.dumps(self._main.call(*self._load(*call))), None
        except BaseException as e:
            _mappings.explain(e)
            text = "".join(traceback.format_exception(type(e), e, e.__traceback__.tb_next))[:MAX_PRINTED]
            try:
                pickled = self._main.dumps(e)
                _buffers.loads(*pickled)
            except BaseException:
                pickled = _buffers.dumps(RuntimeError("the call raised an exception that cannot be pickled: " + text.splitlines()[-1]))
            return pickled, text

    def _send_buffers(self, views):
        """Sends the buffers of a result. Returns a flag for each, which is true if it is in a segment."""
        addresses = [None] * len(views)
        if self._shares_memory:
            self._channel.send("lease", [len(view) for view in views])
            addresses = self._leased.get()
        return [self._send_buffer(*pair) for pair in zip(addresses, views)]

    def _send_buffer(self, address, view):
        if address:
            with contextlib.suppress(OSError):
                _buffers.write(address, view)
                return True
        self._channel.send_buffer(view)
        return False

    def _run_preamble(self, text):
        """Runs the start of the script, and returns whether that succeeded. The program has already shown its output."""
        for printer in self._printers:
            printer.muted = True
        timer = threading.Timer(SLOW_PREAMBLE, self._warn_of_slow_preamble)
        timer.start()
        try:
            self._main.run_preamble(text)
        except BaseException:
            self._channel.send("preamble_failed", self._main.line, traceback.format_exc())
            return False
        finally:
            timer.cancel()

        if text:
            self._directory.ignore_changes()  # the program has made them in the user's project
        for printer in self._printers:
            printer.end_call()
            printer.install()
            printer.muted = False
        return True

    def _set_up(self, program):
        """Makes this process like the user's. Returns the traceback of the initializer if that fails."""
        for failure in self._main.apply_settings(program["settings"]):
            self._channel.send("warning", failure)
        self._channel.send("started", self._shares_memory)
        try:
            self._main.initialize(*self._load(*self._calls.get()))
        except BaseException:
            return traceback.format_exc()
        finally:
            self._began = None
        return None

    def _warn_of_slow_preamble(self):
        hint = 'if calls do not depend on that line, move it under if __name__ == "__main__":'
        self._channel.send("warning", "workers run the start of the script again, and are still at line %d\n  hint: %s" % (self._main.line, hint))

    def serve(self, program):
        pid = os.getpid()
        if self._run_preamble(program["preamble"]):
            self._channel.send("ready", self._set_up(program))
        while True:
            call = self._calls.get()
            while self._updates:
                self._directory.update(*self._updates.popleft())
            (data, views), failure = self._call(*call)
            if os.getpid() != pid:  # the call has forked, and returned twice
                os._exit(0)
            with self._returning:
                began, self._began = self._began or time.monotonic(), None
            for printer in self._printers:
                printer.end_call()
            self._directory.report(force=self._calls.empty())
            seconds = time.monotonic() - began
            self._channel.send("result", call[0], data, views and self._send_buffers(views), failure, seconds)
            del views  # they keep the result in memory


def _call_each(fn, chunk):
    return [fn(*args) for args in chunk]


def python_files(root):
    for parent, dirs, names in os.walk(root):
        dirs[:] = [d for d in dirs if not d.startswith(".")]
        yield from (os.path.relpath(os.path.join(parent, name), root) for name in names if name.endswith(".py"))


def main():
    global _buffers, _mappings
    version = "%d.%d" % sys.version_info[:2]
    if sys.argv[1:] and sys.argv[1] != "python" + version and shutil.which(sys.argv[1]):
        os.execlp(sys.argv[1], sys.argv[1], "-B", sys.argv[0])
    root, channel = os.environ["ZORILLA_SCRATCH"], Channel()
    channel.send("hello", version, list(itertools.islice(python_files(root), MAX_FILES)))
    _, path, program, probe = pickle.loads(channel.receive())
    import _buffers  # imported late, because these modules need the pool's version of Python
    import _mappings
    from _directory import Directory
    from _main import Main

    own = os.path.dirname(os.path.realpath(__file__))
    sys.path[:] = [os.path.dirname(own)] + [os.path.join(root, p) for p in path] + [p for p in sys.path if p != own]
    Worker(channel, Directory(root, channel.send), Main(program, root), _buffers.is_available(probe)).serve(program)


if __name__ == "__main__":
    main()
