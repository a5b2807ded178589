"""Calls, and how they and their results are pickled."""

import contextlib
import hashlib
from concurrent.futures import BrokenExecutor, Future

from . import _buffers
from ._mappings import Mapping
from ._settings import add_hint

PLAIN = (int, float, bool, type(None))
NO_SNAPSHOT = {}, 0


class BrokenPool(BrokenExecutor):
    """The pool has failed and cannot run any more calls."""


class WorkerDied(RuntimeError):
    """The worker process exited while it ran this call. The pool remains usable."""


class WriteError(OSError):
    """A call changed a file, but the change cannot be applied on this machine."""


class RemoteTraceback(Exception):
    """The worker's traceback. It is the __cause__ of an exception that a call raised."""


class Blob:
    """A copy of a large buffer in an argument. The caller may change the original afterwards.

    A mapped array is copied only when a worker cannot map its file.
    """

    def __init__(self, view, segments):
        self._segments = segments
        self._lease = self._data = self._digest = None
        self.mapping = view.obj if type(view.obj) is Mapping else None
        self.size = self.mapping.array.nbytes if self.mapping else len(view)
        if not self.mapping:
            self._copy(view)

    def _copy(self, view):
        if lease := self._segments.lease(self.size):
            with contextlib.suppress(OSError):
                _buffers.write(lease.address, view)
                self._lease = lease
        if not self._lease:
            self._data = view.obj if type(view.obj) is bytes and len(view.obj) == self.size else bytes(view)

    def data(self):
        if not self._data and not self._lease:
            self._copy(self.mapping.data())
        return self._data or self._lease.read()

    def equals(self, view):
        """Returns whether the blob is a copy of the bytes in a view."""
        if self.mapping or self.size != len(view):
            return False
        pairs = zip(_buffers.pieces(self.data()), _buffers.pieces(view))
        return all(bytearray(own) == other for own, other in pairs)  # two views would be compared byte by byte

    def describe(self, is_local):
        """Returns the size, the address, the digest, and the layout of a mapped array.

        A local worker gets the address of the segment or the file. Others get the digest by which a host caches the blob.
        """
        layout, source = self.mapping and self.mapping.layout, self.mapping or self._lease
        if is_local and source and source.address:
            return self.size, source.address, None, layout
        self._digest = self._digest or hashlib.sha256(self.data()).hexdigest()
        return self.size, None, self._digest, layout

    def is_copied(self):
        return bool(self._data or self._lease)


class Call:
    """One call of a function. It is pickled when a worker has room for it."""

    __slots__ = ("future", "values", "keywords", "memo", "is_chunk", "snapshot", "packed", "bindings", "blobs", "copied", "losses", "version")

    def __init__(self, fn, args, kwargs, memo=None, future=None, is_chunk=False):
        """The calls of one map share a memo, so that common arguments are pickled only once.

        With is_chunk, the only argument is a list of argument tuples, and the result is the list of fn's results.
        """
        self.future = future or Future()
        self.is_chunk = is_chunk
        self.values, self.keywords = (fn, *args, *kwargs.values()), tuple(kwargs)
        self.memo = memo
        self.snapshot = NO_SNAPSHOT  # the result of Globals.snapshot when the call was submitted
        self.packed = self.bindings = self.blobs = None
        self.copied = 0  # bytes of the blobs that were made for this call, and not taken from the memo
        self.losses = 0
        self.version = None  # version of the files that the call needs; None until the files are checked

    def start(self, segments, scope, needs=frozenset()):
        """Pickles the call if necessary. Returns False if it was cancelled or cannot be pickled.

        scope is the pool's Globals. needs names globals to send besides those that the call uses.
        """
        if self.packed is not None:
            return True
        if not self.future.set_running_or_notify_cancel():
            return False
        memo = {} if self.memo is None else self.memo
        self.packed, self.blobs = [], []

        def make_blob(view):
            self.copied += len(view)
            return Blob(view, segments)

        try:
            scope.select(self.snapshot, make_blob)
            for place, value in enumerate(self.values):
                if type(value) not in PLAIN:
                    if place not in memo or memo[place][0] is not value:
                        data, views, names = scope.dumps(value, is_function=place == 0)
                        memo[place] = value, data, list(map(make_blob, views)), names
                    _, data, blobs, names = memo[place]
                    value = data, self._add(blobs)
                    needs = needs | names
                self.packed.append(value)
            self.bindings = [(b.name, b.version, b.substitute, b.failure, b.data, self._add(b.blobs)) for b in scope.reachable(needs)]
        except BaseException as e:
            self.future.set_exception(e)
            return False
        finally:
            self.values = self.memo = self.snapshot = scope.make_blob = None  # make_blob would keep the result in memory
        return True

    def _add(self, blobs):
        """Adds blobs to the call, and returns the range of their indexes."""
        self.blobs += blobs
        return len(self.blobs) - len(blobs), len(self.blobs)

    def describe_blobs(self, is_local):
        """Returns the descriptions of the blobs for a worker. Raises MemoryError if a mapped array is too large to copy."""
        descriptions = []
        for blob in self.blobs:
            was_copied = blob.is_copied()
            descriptions.append(blob.describe(is_local))
            if blob.is_copied() and not was_copied:
                self.copied += blob.size
        return descriptions

    def finish(self, data, buffers, traceback, where):
        """Completes the future with a pickled result. If traceback is not None, it returns the pickled exception instead."""
        try:
            value = _buffers.loads(data, buffers)
        except BaseException as e:
            value = e
        else:
            if traceback is None:
                self.future.set_result(value)
                return None
        if traceback is None:
            self.future.set_exception(value)
            return None
        add_hint(value)
        value.__cause__ = RemoteTraceback(f"on {where}\n{traceback.rstrip()}")
        return value

    def fail(self, error):
        if self.future.running() or self.future.set_running_or_notify_cancel():
            self.future.set_exception(error)

    def cancel(self):
        """Cancels the call if it has never started. Returns whether it was cancelled."""
        return self.future.cancel() and not self.future.set_running_or_notify_cancel()
