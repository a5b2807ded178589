"""Calls, and how they and their results are pickled."""

import hashlib
import pickle
from concurrent.futures import BrokenExecutor, Future

LARGE = 64 << 10  # bytes from which data is a blob: it has a name, and each host fetches it once
PLAIN = (int, float, bool, type(None))


class BrokenPool(BrokenExecutor):
    """The pool has no workers and will get none."""


class WorkerDied(RuntimeError):
    """The process of a call ended during it. The pool goes on."""


class WriteError(OSError):
    """A call has changed a file, and the change cannot be made on this machine."""


class RemoteTraceback(Exception):
    """The cause of an exception from a worker: its traceback there."""


def _pack(value):
    """Returns what a worker makes the value of, and the blobs that this names."""
    import cloudpickle  # not at the top: the command line works without it

    blobs, buffers = {}, []

    def blob(data):
        name = hashlib.sha256(data).hexdigest()
        blobs[name] = data
        return name, len(data)

    def in_band(buffer):
        if buffer.raw().nbytes < LARGE:
            return True
        buffers.append(blob(bytes(buffer.raw())))  # a copy: its owner may change the array
        return False

    if type(value) is bytes and len(value) >= LARGE:
        return (None, [blob(value)]), blobs
    data = cloudpickle.dumps(value, protocol=5, buffer_callback=in_band)
    return (data if len(data) < LARGE else blob(data), buffers), blobs


class Call:
    """One call of a function. It is pickled when a worker has room for it."""

    __slots__ = ("future", "values", "keywords", "memo", "packed", "blobs", "losses", "version")

    def __init__(self, fn, args, kwargs, memo=None):
        """The calls of one map share a memo, so that what they have in common is pickled once."""
        self.future = Future()
        self.values, self.keywords = (fn, *args, *kwargs.values()), tuple(kwargs)
        self.memo = memo
        self.packed = self.blobs = None
        self.losses = 0
        self.version = None  # of the files that it needs; None until they were checked

    def start(self):
        """Reports whether the call is to be sent."""
        if self.packed is not None:
            return True
        if not self.future.set_running_or_notify_cancel():
            return False
        memo = {} if self.memo is None else self.memo
        self.packed, self.blobs = [], {}
        try:
            for place, value in enumerate(self.values):
                if type(value) not in PLAIN:
                    if place not in memo or memo[place][0] is not value:
                        memo[place] = (value, *_pack(value))
                    _, value, blobs = memo[place]
                    self.blobs.update(blobs)
                self.packed.append(value)
        except BaseException as e:
            self.future.set_exception(e)
            return False
        finally:
            self.values = self.memo = None
        return True

    def finish(self, data, traceback, where):
        """Takes the pickle of a result or, with a traceback, of an exception."""
        try:
            value = pickle.loads(data)
        except BaseException as e:
            value = e
        else:
            if traceback is None:
                self.future.set_result(value)
                return
        if traceback is not None:
            value.__cause__ = RemoteTraceback(f"on {where}\n{traceback.rstrip()}")
        self.future.set_exception(value)

    def fail(self, error):
        if self.future.running() or self.future.set_running_or_notify_cancel():
            self.future.set_exception(error)

    def cancel(self):
        """Cancels a call that waits and has never started, and reports whether it is one."""
        return self.future.cancel() and not self.future.set_running_or_notify_cancel()
