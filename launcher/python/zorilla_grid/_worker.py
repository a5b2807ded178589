"""The process in one slot of a pool. Its standard input is a socket that leads to the pool.

This file runs as a script. Up to its first message it must work in any Python 3, so that it can report
a version mismatch.

    worker                                     pool
    hello VERSION FILES                  -->
                                         <--   setup PATH INITIALIZER
    ready TRACEBACK                      -->
                                         <--   call NUMBER VALUES KEYWORDS
                                         <--   update VERSION ENTRIES
    need NUMBER NAME                     -->
                                         <--   blob, and a frame with its bytes
    print STREAM TEXT                    -->
    data BYTES, of the next file         -->
    wrote NAME HOW DETAIL VERSION        -->
    elsewhere PATH MODIFIED              -->
    back NUMBERS                         -->
    result NUMBER DATA TRACEBACK SECONDS -->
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

LENGTH = struct.Struct("<Q")
DISCONNECTED = 75  # exit status when the channel closes; the pool does not blame a call for it
SLOW = 0.3  # seconds after which the calls queued behind a running call are returned to the pool
MAX_PRINTED = 16 << 20  # limit on the characters that one call prints
MAX_CACHED = 256 << 20  # bytes of blobs that a worker caches in addition to those of its latest calls
MAX_FILES = 5000  # limit on the project's Python files that the pool watches


class Channel:
    def __init__(self):
        self._socket = socket.socket(socket.AF_UNIX, fileno=os.dup(0))
        self._frames = self._socket.makefile("rb", 1 << 16)
        self._lock = threading.RLock()  # a signal handler may print
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)

    def send(self, *message):
        data = pickle.dumps(message, 4)
        try:
            with self._lock:
                self._socket.sendall(LENGTH.pack(len(data)) + data)
        except OSError:
            os._exit(DISCONNECTED)

    def receive(self):
        return self._read(*LENGTH.unpack(self._read(LENGTH.size)))

    def _read(self, length):
        with contextlib.suppress(OSError):
            data = self._frames.read(length)
            if len(data) == length:
                return data
        os._exit(DISCONNECTED)  # exit even if a call has left threads running


class Printer(io.TextIOBase):
    """Sends a call's output to the pool line by line, before the call's result."""

    encoding = "utf-8"

    def __init__(self, channel, name):
        self._channel, self._name, self._real = channel, name, getattr(sys, name)
        self.buffer = self._real.buffer
        self._pid = os.getpid()
        self._text, self._count = "", 0

    def writable(self):
        return True

    def fileno(self):
        return self._real.fileno()

    def write(self, text):
        if os.getpid() != self._pid:  # a forked child must not use the channel
            return self._real.write(text)
        self._text += text[: max(0, MAX_PRINTED - self._count)]
        self._count += len(text)
        if "\n" in text or "\r" in text or len(self._text) > 8192:
            self.flush()
        return len(text)

    def flush(self):
        self._real.flush()
        text, self._text = self._text, ""
        if text and os.getpid() == self._pid:
            self._channel.send("print", self._name, text)

    def end_call(self):
        self.flush()
        over, self._count = self._count - MAX_PRINTED, 0
        if over > 0:
            self._channel.send("print", "stderr", "\nzorilla: a call printed %d more characters, which are not shown\n" % over)


class Blobs:
    """A cache of large arguments that the workers of a host share. The first worker to lock a missing blob downloads it."""

    def __init__(self):
        self._dir = os.environ["ZORILLA_CHANNEL_DIR"]
        self._own = collections.OrderedDict()  # sizes of the blobs that this worker wrote, least recently used first
        self._bytes = 0

    def get(self, name, size, fetch):
        """Returns a private copy of a blob."""
        data = None
        if name in self._own:
            self._own.move_to_end(name)
        try:
            os.makedirs(self._dir, 0o700, exist_ok=True)
            with open(os.path.join(self._dir, name), "a+b") as f:
                fcntl.flock(f, fcntl.LOCK_EX)
                if os.fstat(f.fileno()).st_size == size:
                    fcntl.flock(f, fcntl.LOCK_UN)  # a memory map would hold the file open, and with it the lock
                    if size > 16 << 20:
                        return mmap.mmap(f.fileno(), size, access=mmap.ACCESS_COPY)
                    f.seek(0)
                    return f.read(size)
                data = fetch(name)
                self._make_room(name, size)
                if os.fstat(f.fileno()).st_size:  # an earlier writer was killed
                    f.truncate(0)
                f.write(data)
        except OSError:  # on a full disk, the blob is used without caching
            pass
        return data or fetch(name)

    def _make_room(self, name, size):
        while self._bytes > MAX_CACHED and len(self._own) > 8:
            old, freed = self._own.popitem(last=False)
            self._bytes -= freed
            with contextlib.suppress(OSError):
                os.remove(os.path.join(self._dir, old))
        self._bytes += size - self._own.get(name, 0)
        self._own[name] = size


class Worker:
    def __init__(self, channel, directory):
        self._channel, self._directory = channel, directory
        self._updates = collections.deque()
        self._calls, self._arrived = queue.SimpleQueue(), queue.SimpleQueue()
        self._blobs = Blobs()
        self._printers = sys.stdout, sys.stderr = Printer(channel, "stdout"), Printer(channel, "stderr")
        self._began = None  # start time of the running call, or None
        self._returning = threading.Lock()  # no call may start while calls are returned: the pool blames a crash on the first call
        for target in self._read, self._return_queued_calls:
            threading.Thread(target=target, daemon=True).start()

    def _read(self):
        try:
            while True:
                name, *call = pickle.loads(self._channel.receive())
                if name == "blob":
                    self._arrived.put(self._channel.receive())
                elif name == "update":
                    self._updates.append(call)
                else:
                    self._calls.put(call)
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

    def _unpack(self, number, value):
        def fetch(name):
            self._channel.send("need", number, name)
            return self._arrived.get()

        if type(value) is not tuple:
            return value
        data, buffers = value[0], [self._blobs.get(*blob, fetch) for blob in value[1]]
        if data is None:
            return bytes(buffers[0])
        if type(data) is tuple:
            data = self._blobs.get(*data, fetch)
        return pickle.loads(data, buffers=[bytearray(b) if type(b) is bytes else b for b in buffers])

    def _call(self, number, values, keywords):
        """Returns the pickle of a result, or that of an exception with its traceback."""
        import cloudpickle

        try:
            fn, *args = [self._unpack(number, value) for value in values]
            named = len(args) - len(keywords)
            result = fn(*args[:named], **dict(zip(keywords, args[named:])))
            plain = type(result) in (int, float, bool, str, bytes, type(None))
            return (pickle if plain else cloudpickle).dumps(result, 5), None
        except BaseException as e:
            text = "".join(traceback.format_exception(type(e), e, e.__traceback__.tb_next))
            try:
                data = cloudpickle.dumps(e)
                pickle.loads(data)
            except BaseException:
                data = pickle.dumps(RuntimeError("the call raised an exception that cannot be pickled: " + text.splitlines()[-1]))
            return data, text

    def serve(self, initializer):
        failure, pid = None, os.getpid()
        try:
            if initializer:
                fn, args = pickle.loads(initializer)
                fn(*args)
        except BaseException:
            failure = traceback.format_exc()
        self._channel.send("ready", failure)
        while True:
            call = self._calls.get()
            while self._updates:
                self._directory.update(*self._updates.popleft())
            self._began = began = time.monotonic()
            data, failure = self._call(*call)
            if os.getpid() != pid:  # the call has forked, and returned twice
                os._exit(0)
            with self._returning:
                self._began = None
            for printer in self._printers:
                printer.end_call()
            self._directory.report(force=self._calls.empty())
            self._channel.send("result", call[0], data, failure, time.monotonic() - began)


def python_files(root):
    for parent, dirs, names in os.walk(root):
        dirs[:] = [d for d in dirs if not d.startswith(".")]
        yield from (os.path.relpath(os.path.join(parent, name), root) for name in names if name.endswith(".py"))


def main():
    version = "%d.%d" % sys.version_info[:2]
    if sys.argv[1:] and sys.argv[1] != "python" + version and shutil.which(sys.argv[1]):
        os.execlp(sys.argv[1], sys.argv[1], "-B", sys.argv[0])
    root, channel = os.environ["ZORILLA_SCRATCH"], Channel()
    os.makedirs(os.path.join(root, ".zorilla-pool"), exist_ok=True)
    open(os.path.join(root, ".zorilla-pool", "started"), "w").close()  # the only output file of the job
    channel.send("hello", version, list(itertools.islice(python_files(root), MAX_FILES)))
    _, path, initializer = pickle.loads(channel.receive())
    from _directory import Directory  # imported late, because it needs the pool's version of Python

    own = os.path.dirname(os.path.realpath(__file__))
    sys.path[:] = [os.path.dirname(own)] + [os.path.join(root, p) for p in path] + [p for p in sys.path if p != own]
    Worker(channel, Directory(root, channel.send)).serve(initializer)


if __name__ == "__main__":
    main()
