"""A small replacement for Future, for the calls of Executor.map."""

from __future__ import annotations

import enum
import threading
from concurrent.futures import CancelledError, TimeoutError


class _State(enum.Enum):
    PENDING = enum.auto()
    RUNNING = enum.auto()
    CANCELLED = enum.auto()
    FINISHED = enum.auto()


class Outcome:
    """Has the methods of Future that the pool uses, with the same meaning.

    A Future takes over 1 KB, mostly for its own Condition. The outcomes of one map share theirs, and have no callbacks.
    """

    __slots__ = ("_ended", "_error", "_is_awaited", "_state", "_value")

    def __init__(self, ended: threading.Condition) -> None:
        self._ended = ended
        self._state = _State.PENDING
        self._is_awaited = False
        self._value: object = None
        self._error: BaseException | None = None

    def running(self) -> bool:
        return self._state is _State.RUNNING

    def cancelled(self) -> bool:
        return self._state is _State.CANCELLED

    def cancel(self) -> bool:
        with self._ended:
            if self._state is _State.PENDING:
                self._end(_State.CANCELLED)
            return self.cancelled()

    def set_running_or_notify_cancel(self) -> bool:
        with self._ended:
            if self._state is _State.PENDING:
                self._state = _State.RUNNING
            return self.running()

    def set_result(self, value: object) -> None:
        with self._ended:
            self._value = value
            self._end(_State.FINISHED)

    def set_exception(self, error: BaseException) -> None:
        with self._ended:
            self._error = error
            self._end(_State.FINISHED)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self._has_ended():
            with self._ended:
                self._is_awaited = True
                if not self._ended.wait_for(self._has_ended, timeout):
                    raise TimeoutError
        if self.cancelled():
            raise CancelledError
        return self._error

    def result(self) -> object:
        """Raises an exception only once. Storing it any longer would make a reference cycle through its traceback."""
        self.exception()
        if self._error is None:
            return self._value
        try:
            raise self._error
        finally:
            self._error = None

    def _has_ended(self) -> bool:
        return self._state is _State.FINISHED or self._state is _State.CANCELLED

    def _end(self, state: _State) -> None:
        self._state = state
        if self._is_awaited:
            self._ended.notify_all()
