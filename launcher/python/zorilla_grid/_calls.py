"""Calls, and how they and their results are pickled."""

import hashlib
import pickle
from concurrent.futures import BrokenExecutor, Future

LARGE = 64 << 10  # data of this many bytes or more is a blob, which each host downloads only once
PLAIN = (int, float, bool, type(None))


class BrokenPool(BrokenExecutor):
    """The pool has failed and cannot run any more calls."""


class WorkerDied(RuntimeError):
    """The worker process exited while it ran this call. The pool remains usable."""


class WriteError(OSError):
    """A call changed a file, but the change cannot be applied on this machine."""


class RemoteTraceback(Exception):
    """The worker's traceback. It is the __cause__ of an exception that a call raised."""


def _pack(value):
    """Returns the serialized form of a value, and the blobs that it refers to, keyed by digest."""
    import cloudpickle  # imported late, so that the command line works without cloudpickle

    blobs, buffers = {}, []

    def blob(data):
        name = hashlib.sha256(data).hexdigest()
        blobs[name] = data
        return name, len(data)

    def in_band(buffer):
        if buffer.raw().nbytes < LARGE:
            return True
        buffers.append(blob(bytes(buffer.raw())))  # copy, because the caller may change the array later
        return False

    if type(value) is bytes and len(value) >= LARGE:
        return (None, [blob(value)]), blobs
    data = cloudpickle.dumps(value, protocol=5, buffer_callback=in_band)
    return (data if len(data) < LARGE else blob(data), buffers), blobs


class Call:
    """One call of a function. It is pickled when a worker has room for it."""

    __slots__ = ("future", "values", "keywords", "memo", "packed", "blobs", "losses", "version")

    def __init__(self, fn, args, kwargs, memo=None):
        """The calls of one map share a memo, so that common arguments are pickled only once."""
        self.future = Future()
        self.values, self.keywords = (fn, *args, *kwargs.values()), tuple(kwargs)
        self.memo = memo
        self.packed = self.blobs = None
        self.losses = 0
        self.version = None  # version of the files that the call needs; None until the files are checked

    def start(self):
        """Pickles the call if necessary. Returns False if it was cancelled or cannot be pickled."""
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
        """Completes the future. data is a pickled result, or a pickled exception if traceback is not None."""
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
        """Cancels the call if it has never started. Returns whether it was cancelled."""
        return self.future.cancel() and not self.future.set_running_or_notify_cancel()
