"""Gives calls to workers, and asks for workers as the calls need them."""

import collections
import itertools
import os
import pickle
import queue
import sys
import threading
import time
from concurrent.futures import CancelledError

from ._calls import BrokenPool, Call, RemoteTraceback, WorkerDied, WriteError
from ._files import Conflict, Files, is_lost, new_content
from ._program import Program, show
from ._sources import Sources

FIRST_WORKERS = 64  # asked for without max_workers; then twice as many as there are
AHEAD = 0.3  # seconds of short calls that a worker has, so that it does not wait for the network
MOST_AHEAD = 256  # calls of one worker
MOST_AHEAD_LARGE = 4  # when they have blobs, which stay in memory here until the call has ended
MOST_LOSSES = 5  # of one call's host, and of workers in a row that do not start
IDLE = 600  # seconds without a call, after which the workers end
MOST_LOST = 5  # failed writes of one call that are reported
LAST_CALL = 60  # seconds that a worker may be silent while it returns its last files


class Worker:
    def __init__(self, number, job, site, host):
        self.number, self.job, self.site, self.where = number, job, site, f"{host} (site {site})"
        self.calls = {}  # by their numbers; the first one runs
        self.room = 0  # for calls; 0 until it is ready
        self.retired = False  # it is closed when its calls have ended
        self.version = 0  # of its files
        self.content = None  # of the file that it is sending
        self.content_error = None
        self.lost = []  # messages about the writes of its call that could not be made here
        self.used = False  # it has run a call, which may have left a thread or process that writes
        self.last_call = None  # the empty call that has it return such files before it is closed
        self.heard = 0  # when it last sent a part of them

    def unfinished(self):
        """Returns the user's calls that it has."""
        return collections.deque(call for call in self.calls.values() if call is not self.last_call)

    def takes_calls(self):
        return self.room > 0 and not self.retired


class Scheduler:
    """One thread owns all state. post(NAME, ...) has it run the method on_NAME."""

    def __init__(self, flags, most, initializer, environment):
        self.broken = None  # why
        self.status = None  # of the session
        self.lost = []  # messages about writes that failed after their calls had returned
        self.has_status = threading.Event()
        self._most, self._initializer = most, initializer
        self._events = queue.SimpleQueue()
        self._numbers = itertools.count(1)
        self._waiting = collections.deque()
        self._workers = {}
        self._jobs = {}  # how many workers each has or will have
        self._old = set()  # jobs with files that were edited since
        self._ask_at = 0  # no job is started before
        self._failures = 0
        self._unfit = {}  # why, by site
        self._sources = Sources()
        self._environment = environment
        self._files = Files()
        self._needed = 0  # the version of the files that the newest call needs
        self._versions = {}  # of the files that each job started with
        self._unchecked = []  # calls for which the files were not checked yet, each with its flag of on_calls
        self._listing = None  # such calls that wait for the list of files; None if it was not asked for
        self._check = self._closing = False
        self._used = time.monotonic()
        self._program = Program(flags, self.post)
        self.thread = threading.Thread(target=self._run, name="zorilla-scheduler", daemon=True)
        self.thread.start()

    def post(self, name, *arguments):
        self._events.put((name, arguments))

    def _run(self):
        while not self._closing or self._waiting or self._running() or any(w.used for w in self._workers.values()):
            try:
                for _ in range(max(1, self._events.qsize())):
                    self._handle(*self._events.get())
                if not self.broken:
                    self._check_files()
                    self._renew()
                    self._give()
                    self._grow()
            except BaseException as e:  # of a future's callback, or our own: nobody may wait for ever
                self.on_failure(f"its scheduler has failed: {e!r}", e)
            self._program.flush()
        self.has_status.set()
        self._program.close()
        self._program = None  # it refers to this object

    def _handle(self, name, arguments):
        getattr(self, "on_" + name)(*arguments)

    def _running(self):
        return sum(len(w.calls) for w in self._workers.values())

    def _send(self, worker, *message):
        self._program.send(worker.number, pickle.dumps(message, 4))

    def _check_files(self):
        """Finds the changes to files that new calls must see."""
        if not self._unchecked or self._listing is not None:
            return
        self._listing, self._unchecked = self._unchecked, []
        if self._files.check(with_created=any(dependent for _, dependent in self._listing)):
            self._program.ask("list")
        else:
            self._release()

    def _release(self):
        for calls, dependent in self._listing:
            self._needed = self._files.version if dependent else max(self._needed, self._files.edited)
            for call in calls:
                call.version = self._needed
        self._listing = None

    def _update(self, w, version):
        """Brings a worker's files up to a version, and reports whether that is possible."""
        if w.version < version:
            entries = self._files.update(w.number, w.version)
            if entries is None:
                w.retired = True
                self._old.add(w.job)
                self.post("wake")
                return False
            w.version = self._files.version
            self._send(w, "update", w.version, entries)
        return True

    def _renew(self):
        """Replaces workers whose files are out of date, each when its calls have ended."""
        if self._check and self._sources.edited():
            self._old.update(self._jobs)
        self._check = False
        ending = self._closing and not self._waiting and not any(w.unfinished() for w in self._workers.values())
        for w in list(self._workers.values()):
            w.retired |= ending or w.job in self._old
            if w.retired and not w.calls and w.used:
                w.used, w.last_call, w.heard = False, Call(int, (), {}), time.monotonic()
                self._start(w, w.last_call)
            elif w.retired and not w.calls:
                self._close(w)
        for job in self._old - {w.job for w in self._workers.values()}:
            self._old.remove(job)
            self._jobs.pop(job, None)
            self._program.ask("stop", number=job)

    def _close(self, worker):
        self._program.ask("close", number=worker.number)
        del self._workers[worker.number]
        self._waiting.extendleft(reversed(worker.unfinished()))

    def _give(self):
        """Gives calls out in rounds, to the workers that have the fewest first."""
        free = [w for w in self._workers.values() if w.takes_calls()]
        while self._is_due() and (free := [w for w in free if len(w.calls) < w.room and not w.retired]):
            fewest = min(len(w.calls) for w in free)
            for w in free:
                if self._is_due() and len(w.calls) == fewest and self._update(w, self._waiting[0].version):
                    w.used = True
                    self._start(w, self._waiting.popleft())

    def _is_due(self):
        return self._waiting and self._waiting[0].version is not None

    def _start(self, w, call):
        if call.start():
            number = next(self._numbers)
            w.calls[number] = call
            if call.blobs:
                w.room = min(w.room, MOST_AHEAD_LARGE)
            self._send(w, "call", number, call.packed, call.keywords)

    def _grow(self):
        while self._waiting and self._waiting[0].future.cancelled():
            self._waiting.popleft().cancel()
        if not self._is_due() or time.monotonic() < self._ask_at:
            return
        most = self._most or max(FIRST_WORKERS, 2 * len(self._workers))
        want = min(most, len(self._waiting) + self._running())
        have = sum(n for job, n in self._jobs.items() if job not in self._old)
        have += sum(w.job in self._old for w in self._workers.values())
        if have < want and (self._most or have <= 1.5 * len(self._workers) or 2 * have <= want):
            job, more = next(self._numbers), min(most - have, max(want - have, have // 2))  # few jobs, not many small ones
            self._jobs[job], self._ask_at = more, float("inf")
            self._versions[job] = self._files.version
            self._program.ask("start", number=job, workers=more, env=self._environment)

    # From the executor.

    def on_wake(self):
        pass

    def on_environment(self, environment):
        if environment != self._environment:
            self._environment = environment
            self._old.update(self._jobs)

    def on_calls(self, calls, dependent):
        """Takes new calls. If they are dependent they must also see the files that earlier calls have written."""
        self._waiting.extend(calls)
        self._unchecked.append((calls, dependent))
        self._check, self._used = True, time.monotonic()
        if self.broken:
            self.on_failure(self.broken)

    def on_abort(self, futures):
        """Ends calls, also those that run. None means all."""
        for w in list(self._workers.values()):
            if any(futures is None or c.future in futures for c in w.calls.values()):
                self._close(w)
                self._old.add(w.job)  # a call that holds the interpreter's lock ends with its job only
        waiting, self._waiting = self._waiting, collections.deque()
        for call in waiting:
            if futures is not None and call.future not in futures:
                self._waiting.append(call)
            elif not call.cancel():
                call.fail(CancelledError())

    def on_shutdown(self, cancel):
        self._closing = True
        if cancel:
            self._waiting = collections.deque(c for c in self._waiting if not c.cancel())

    # From the zorilla process.

    def on_failure(self, why, cause=None):
        self.broken = self.broken or why
        self.has_status.set()
        for w in list(self._workers.values()):
            self._close(w)
        self._program.ask("quit")
        error = BrokenPool(self.broken)
        error.__cause__ = cause
        while self._waiting:
            self._waiting.popleft().fail(error)

    def on_status(self, status):
        self.status = status
        self.has_status.set()
        for w in list(self._workers.values()):
            if w.last_call and time.monotonic() - w.heard > LAST_CALL:
                show("stderr", f"zorilla: warning: {w.where} does not answer; files that it wrote after its last call may be missing\n")
                self._close(w)
        ready = [w for w in self._workers.values() if w.takes_calls()]
        if self._waiting or self._running():
            self._used = time.monotonic()
            if status["yield"] and ready:
                min(ready, key=lambda w: len(w.calls)).retired = True
        elif status["yield"] or time.monotonic() - self._used > IDLE:
            self._old.update(self._jobs)
        if self._unfit and not ready and self._unfit.keys() >= set(status["sites"]):
            self.on_failure("\n".join(self._unfit.values()))

    def on_listed(self, files):
        self._files.set_list(files)
        self._release()

    def on_started(self, job, root):
        self._ask_at, self._sources.root = 0, root

    def on_ended(self, job, error):
        self._versions.pop(job, None)
        if self._jobs.pop(job, None) is not None and error:
            self._ask_at = time.monotonic() + 10
            if not self._workers:
                self.on_failure(error)

    def on_fewer(self, job):
        if job in self._jobs:
            self._jobs[job] -= 1

    def on_opened(self, number, job, site, host):
        self._workers[number] = w = Worker(number, job, site, host)
        w.retired, w.version = job not in self._jobs, self._versions.get(job, 0)

    def on_closed(self, number, death):
        """Takes the end of a worker: by itself if death says how, else with its host or connection."""
        w = self._workers.pop(number, None)
        if w is None:
            return
        calls = w.unfinished()
        if calls:
            calls[0].losses += 1
            if death or calls[0].losses >= MOST_LOSSES:
                how = f"ended with {death}" if death else f"was lost, as {MOST_LOSSES - 1} before it"
                calls.popleft().fail(WorkerDied(f"the process of this call on {w.where} {how}"))
        self._waiting.extendleft(reversed(calls))
        if death and not w.room:
            self._failures += 1
            if self._failures >= MOST_LOSSES and any(other.room for other in self._workers.values()):
                self._ask_at = time.monotonic() + 60
            elif self._failures >= MOST_LOSSES:
                self.on_failure(f"its workers do not start: the last one ended with {death} on {w.where}")

    def on_message(self, number, name, arguments):
        if number in self._workers:
            getattr(self, "said_" + name)(self._workers[number], *arguments)

    # From workers.

    def said_nonsense(self, w):
        self._program.ask("close", number=w.number)
        self.on_closed(w.number, "a message that cannot be read")

    def said_hello(self, w, version, files):
        here = "%d.%d" % sys.version_info[:2]
        if version != here:
            self.on_fewer(w.job)  # it keeps its slot, so that the next one starts elsewhere
            if w.site not in self._unfit:
                self._unfit[w.site] = (
                    f"{w.where} has Python {version} and gets no calls, for functions of Python {here} do not run there; "
                    f"start this program in a virtual environment, whose Python and packages then go along, "
                    f"or put python{here} on the PATH with setup in the sites file"
                )
                show("stderr", f"zorilla: warning: {self._unfit[w.site]}\n")
            return
        self._sources.add(files)
        self._check = True
        path = []
        for entry in self._sources.path:
            if (below := self._sources.below(entry)) is not None:
                path.append(below)
            if self.status["local"]:
                path.append(os.path.abspath(entry))
        self._send(w, "setup", path, self._initializer)

    def said_ready(self, w, traceback):
        if traceback:
            self.on_failure(f"its initializer has failed on {w.where}", RemoteTraceback(traceback))
        w.room, self._failures = 1, 0

    def said_need(self, w, number, name):
        self._send(w, "blob")
        self._program.send(w.number, w.calls[number].blobs[name])

    def said_back(self, w, numbers):
        w.room = 1
        self._waiting.extendleft(w.calls.pop(n) for n in reversed(numbers))

    def said_data(self, w, data):
        w.heard = time.monotonic()
        try:
            w.content = w.content or new_content()
            w.content.write(data)
        except OSError as e:
            w.content_error = e

    def said_wrote(self, w, name, how, detail, version):
        content, error = w.content or new_content(), w.content_error
        w.content, w.content_error, w.heard = None, None, time.monotonic()
        try:
            with content:
                if error:
                    raise error
                # Before its first update a worker does not know the version that its job started with.
                self._files.write(w.number, name, how, detail, max(version, self._versions.get(w.job, 0)), content)
        except (Conflict, OSError) as e:
            w.lost.append(f"a call on {w.where} changed {name}, but that cannot be done on this machine: {e}")

    def said_elsewhere(self, w, path, modified):
        if is_lost(path, modified):
            w.lost.append(f"a call wrote {path} on {w.where}, which is not this machine's; use a relative path in the project")

    def said_result(self, w, number, data, traceback, seconds):
        call = w.calls.pop(number)
        w.room = min(w.room + 1, 1 + int(AHEAD / max(seconds, 1e-6)), MOST_AHEAD_LARGE if call.blobs else MOST_AHEAD)
        lost, w.lost = w.lost, []
        if lost and call is not w.last_call and traceback is None:
            call.fail(WriteError("\n".join(lost[:MOST_LOST])))
            return
        for text in lost[:MOST_LOST]:
            show("stderr", f"zorilla: error: {text}\n")
        if call is w.last_call:
            self.lost += lost[:MOST_LOST]
        call.finish(data, traceback, w.where)
