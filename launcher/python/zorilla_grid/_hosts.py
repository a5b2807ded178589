"""Holds the exceptions of calls until it is known whether their host is at fault.

The zorilla process decides that (see hosts.go). This module reports to it, and carries out its rulings.
"""

import collections
import itertools

from ._calls import WorkerDied

SYSTEM_ERRORS = (OSError, ImportError, MemoryError, WorkerDied)  # typical of a broken host
MAX_SUMMARY = 300  # characters of an error in a warning


class Held:
    """A call that has failed, and whose future is still running."""

    def __init__(self, number, call):
        self.number, self.call = number, call
        self.errors = {}  # by host
        self.running = False


class Hosts:
    """The held calls and the paused hosts of one pool. A host is identified by Worker.where."""

    def __init__(self):
        self.held = {}  # by call
        self.paused = {}  # maps each paused host to the number of probes that it may start now
        self.search = []  # the sites at which the pool needs another worker
        self._numbers = itertools.count(1)
        self._by_number = {}
        self._repeats = {}  # the calls that wait to run again, by number, grouped by the hosts where they have failed
        self._streaks = {}  # the consecutive failures of each host that may run repeats
        self._proven = set()  # hosts that have had a success
        self._healthy = set()  # hosts whose latest reported call has succeeded
        self._events = collections.defaultdict(list)
        self._state = None  # as last reported

    def succeeded(self, host, call, seconds):
        if self.held or host not in self._healthy:  # other successes cannot change a verdict
            held = self._forget(call)
            self._healthy.add(host)
            self._proven.add(host)
            self._events["ended"].append({"host": host, "call": held.number if held else 0, "seconds": seconds})

    def failed(self, host, call, seconds, error, summary):
        """Holds a call's exception."""
        if call not in self.held:
            number = next(self._numbers)
            self.held[call] = self._by_number[number] = Held(number, call)
        held = self.held[call]
        held.errors[host], held.running = error, False
        self._healthy.discard(host)

        ending = {"host": host, "call": held.number, "seconds": seconds, "system": isinstance(error, SYSTEM_ERRORS)}
        self._events["ended"].append({**ending, "error": summary[:MAX_SUMMARY] or "error"})

    def release(self, call, error=None):
        """Fails a call. Without an error, a held call gets the one that is least likely to be caused by a host."""
        if held := self._forget(call):
            self._events["released"].append(held.number)
        if error is None:
            errors = held.errors
            error = errors[min(errors, key=lambda h: (h not in self._streaks, isinstance(errors[h], SYSTEM_ERRORS), h not in self._proven))]
        call.fail(error)

    def _forget(self, call):
        if held := self.held.pop(call, None):
            del self._by_number[held.number]
            self._repeats.get(frozenset(held.errors), {}).pop(held.number, None)
        return held

    def repeat(self, call):
        """Queues a held call to run again."""
        held = self.held[call]
        held.running = False
        self._repeats.setdefault(frozenset(held.errors), collections.OrderedDict())[held.number] = held

    def count_repeats(self):
        return sum(map(len, self._repeats.values()))

    def next_repeat(self, ready, free):
        """Returns a call to repeat and a worker for it, or None.

        ready lists the workers that take calls. free(hosts) returns the workers of some hosts that have room.
        """
        for failed_on, queue in list(self._repeats.items()):
            if not queue:
                del self._repeats[failed_on]
                continue
            hosts = {w.where for w in ready if w.where in self._streaks} - failed_on
            hosts = {host for host in hosts if not self._streaks[host]} or hosts - self.paused.keys() or hosts
            if workers := free(hosts):
                _, held = queue.popitem(last=False)
                held.running = True
                return held.call, min(workers, key=lambda w: len(w.calls))
        return None

    def probed(self, host):
        self.paused[host] -= 1
        if host not in self._events["probed"]:
            self._events["probed"].append(host)

    def report(self, workers, waiting):
        """Returns the next report for the zorilla process, or None if there is no news."""
        if not (self._events or self.held or self.paused):
            return None
        state = {
            "workers": collections.Counter(w.where for w in workers if w.takes_calls()),
            "busy": sorted({w.where for w in workers if w.calls}) if self.held else [],
            "waiting": waiting,
        }
        if not self._events and state == self._state:
            return None
        events, self._events, self._state = self._events, collections.defaultdict(list), state
        return {**events, **state}

    def obey(self, paused, streaks, repeat=(), release=(), search=()):
        """Carries out a ruling."""
        self.paused, self._streaks, self.search = paused, streaks, search
        for held in filter(None, map(self._by_number.get, repeat)):
            self.repeat(held.call)
        for held in filter(None, map(self._by_number.get, release)):
            if not held.running:
                self.release(held.call)
