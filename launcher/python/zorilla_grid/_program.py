"""The zorilla process behind a pool. The Go package launcher/python describes the protocol."""

import codecs
import contextlib
import importlib.util
import json
import os
import pickle
import shutil
import struct
import subprocess
import sys
import sysconfig
import threading

from ._buffers import PIECE, PIECE_MARK, allocate

HEADER = struct.Struct("<IQ")  # the worker's number (0 for the zorilla process) and the length of the data
HERE = os.path.dirname(os.path.abspath(__file__))
MODULES_DIR = ".zorilla-pool"  # holds the pool's modules in a worker's directory


def find_program():
    name = "zorilla.exe" if os.name == "nt" else "zorilla"
    user = sysconfig.get_preferred_scheme("user") if sys.version_info >= (3, 10) else os.name + "_user"
    target = os.path.join(os.path.dirname(HERE), "bin")  # used by pip install --target
    places = [sysconfig.get_path("scripts"), target, sysconfig.get_path("scripts", user)]
    found = shutil.which(name, path=os.pathsep.join(places + os.get_exec_path()))
    if not found:
        raise FileNotFoundError(f"{name} not found in {places[0]} or on the PATH\nhint: reinstall zorilla-grid")
    return found


def show(stream, text):
    """Writes a string, or the bytes that a call has printed, to sys.stdout or sys.stderr."""
    with contextlib.suppress(OSError, ValueError, AttributeError):  # the stream is closed or None
        to = getattr(sys, stream)
        if isinstance(text, bytes):
            try:
                text = text.decode()
            except UnicodeDecodeError:
                to, text = (to.buffer, text) if hasattr(to, "buffer") else (to, text.decode(errors="replace"))
        to.write(text)
        to.flush()


def _command(flags):
    for package in HERE, os.path.dirname(importlib.util.find_spec("cloudpickle").origin):
        for name in sorted(os.listdir(package)):
            if name.endswith(".py"):
                flags = flags + [f"--input={os.path.join(package, name)}:{MODULES_DIR}/{os.path.basename(package)}/{name}"]
    # The interpreter's directory identifies the environment, and its name gives the version.
    python = os.path.join(os.path.dirname(sys.executable), "python%d.%d" % sys.version_info[:2])
    script = f"{MODULES_DIR}/zorilla_grid/_worker.py"
    main = getattr(sys.modules["__main__"], "__file__", None)
    if main:
        flags = [*flags, "--main", os.path.realpath(main)]
    return [find_program(), "__pool", "--python", sys.executable, *flags, "--", python, "-B", script, os.path.basename(python)]


def _enlarge(pipe):
    """Lets a pipe hold a whole piece of a buffer, where the system allows that."""
    with contextlib.suppress(ImportError, AttributeError, OSError):
        import fcntl

        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PIECE)


class Program:
    """Runs the zorilla process. Prints the workers' output, and passes other messages to deliver(name, *arguments)."""

    def __init__(self, flags, deliver):
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(_command(flags), stdin=pipe, stdout=pipe, stderr=pipe, bufsize=1 << 16)
        _enlarge(self._process.stdin)
        _enlarge(self._process.stdout)
        self._deliver = deliver
        self._incoming = {}  # maps a worker to the part of its buffer that has not arrived yet
        self._stderr_tail = ""
        self._errors = threading.Thread(target=self._read_errors, name="zorilla-stderr", daemon=True)
        self._reader = threading.Thread(target=self._read, name="zorilla-reader", daemon=True)
        self._errors.start()
        self._reader.start()

    def send(self, worker, data):
        with contextlib.suppress(OSError):  # the reader thread reports that the process has exited
            self._process.stdin.write(HEADER.pack(worker, len(data)))
            self._process.stdin.write(data)

    def request(self, do, **fields):
        self.send(0, json.dumps({"do": do, **fields}).encode())

    def flush(self):
        with contextlib.suppress(OSError):
            self._process.stdin.flush()

    def close(self):
        """Stops the zorilla process, and waits until it has cleaned up the sites."""
        self.request("quit")  # a forked child may hold the pipe open
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        self._reader.join()

    def _read_errors(self):
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        with self._process.stderr as errors:
            while data := errors.read1():
                text = decoder.decode(data)
                self._stderr_tail = (self._stderr_tail + text)[-1000:]
                show("stderr", text)

    def _read(self):
        try:
            with self._process.stdout as frames:
                while len(header := frames.read(HEADER.size)) == HEADER.size:
                    worker, length = HEADER.unpack(header)
                    if worker in self._incoming and length and frames.peek(1)[:1] == PIECE_MARK:
                        self._read_piece(worker, frames, length - 1)
                    else:
                        self._dispatch(worker, frames.read(length))
        except Exception as e:
            self._deliver("failure", f"invalid message from the zorilla process: {e!r}")
        status = self._process.wait()
        self._errors.join(5)
        self._deliver("failure", f"the zorilla process exited with status {status}: {self._stderr_tail.strip()}")

    def _read_piece(self, worker, frames, length):
        """Reads the next piece of a worker's buffer into its place, and delivers the buffer when it is complete."""
        rest = self._incoming.pop(worker)
        frames.read(1)
        if length > len(rest):
            frames.read(length)
            self._deliver("message", worker, "invalid", [])
        elif frames.readinto(rest[:length]) < len(rest):
            self._incoming[worker] = rest[length:]
        else:
            self._deliver("message", worker, "buffer", [rest.obj])

    def _dispatch(self, worker, data):
        try:
            name, *arguments = pickle.loads(data) if worker else json.loads(data)
            if name == "pieces":
                self._incoming[worker] = memoryview(allocate(*arguments))
                return
        except Exception:
            if not worker:
                raise
            name, arguments = "invalid", []
        if name == "print":
            show(*arguments)
        elif worker:
            self._deliver("message", worker, name, arguments)
        else:
            if name == "closed":
                self._incoming.pop(arguments[0], None)
            self._deliver(name, *arguments)
