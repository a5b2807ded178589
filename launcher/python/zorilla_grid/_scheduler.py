"""Assigns calls to workers, and requests more workers when calls are waiting."""

import collections
import contextlib
import itertools
import os
import pickle
import queue
import sys
import threading
import time
from concurrent.futures import CancelledError

from . import _buffers
from ._calls import BrokenPool, Call, RemoteTraceback, WorkerDied, WriteError
from ._files import Conflict, Files, is_lost, new_content
from ._hosts import Hosts
from ._program import Program, show
from ._sources import Sources

FIRST_WORKERS = 64  # initial limit without max_workers; it grows to twice the number of running workers
AHEAD = 0.3  # seconds of work to queue at a worker, which hides the network latency
MAX_AHEAD = 256  # limit on the calls queued at one worker
MAX_AHEAD_LARGE = 16  # the same limit for calls with large buffers, which are held in memory until the call ends
MAX_AHEAD_SHARED = 4  # replaces MAX_AHEAD_LARGE for a worker that shares memory with the pool
AHEAD_BYTES = 16 << 20  # limit on the large buffers of those calls, except that two calls are always allowed
REQUEST_WAIT = 0.01  # seconds to wait for a worker to request a large argument, before the next call is copied
MAX_LOSSES = 5  # limit on the lost hosts of one call, and on consecutive workers that fail to start on a host
MAX_UNUSABLE = 3  # number of hosts that must be unusable before the pool fails, if it has that many
IDLE_TIMEOUT = 600  # seconds without a call, after which the workers end
MAX_WRITE_ERRORS = 5  # limit on the failed writes that are reported for one call
FINAL_CALL_TIMEOUT = 60  # seconds that a worker may be silent while it returns its last files


class Worker:
    def __init__(self, number, job, site, where):
        self.number, self.job, self.site, self.where = number, job, site, where
        self.calls = {}  # assigned calls by number; the first one is running
        self.capacity = 0  # how many calls the worker may hold; 0 until it is ready
        self.retired = False  # the worker will be closed when its calls have ended
        self.version = 0  # version of the worker's files
        self.shares_memory = False  # the worker can open the pool's segments
        self.leases = []  # segments for the buffers of the next result; None for a buffer that got no segment
        self.buffers = []  # buffers of the next result that arrived over the channel
        self.content = None  # buffer for the file that the worker is sending
        self.content_error = None
        self.lost = []  # errors for the current call's writes that could not be applied
        self.finished = 0  # the number of calls that the worker has run
        self.used = False  # the worker has run a call, which may have left a thread or process that writes
        self.last_call = None  # an empty call that collects such late writes before the worker is closed
        self.last_data_at = 0  # time at which the worker last sent file data

    def unfinished(self):
        """Returns the user's calls that are assigned to the worker."""
        return collections.deque(call for call in self.calls.values() if call is not self.last_call)

    def takes_calls(self):
        return self.capacity > 0 and not self.retired

    def most_calls(self, size):
        """Returns how many calls the worker may hold, if each has size bytes in large buffers."""
        if not size:
            return MAX_AHEAD
        return max(2, min(AHEAD_BYTES // size, MAX_AHEAD_SHARED if self.shares_memory else MAX_AHEAD_LARGE))


class Scheduler:
    """One thread owns all state. post(NAME, ...) makes that thread run the method on_NAME."""

    def __init__(self, flags, most, most_calls, scope):
        self.broken = None  # the error message, once the pool has failed
        self.status = None  # the latest status of the session
        self.lost = []  # messages about writes that failed after their calls had returned
        self.has_status = threading.Event()
        self._most, self._most_calls, self._globals = most, most_calls, scope
        self._setup = None  # the description of the user's program, from its first call
        self._initializer = None  # the call that each worker runs before it is ready; its number is 0
        self._events = queue.SimpleQueue()
        self._numbers = itertools.count(1)
        self._waiting = collections.deque()
        self._workers = {}
        self._jobs = {}  # maps each job to its number of workers, including those not started yet
        self._outdated = set()  # jobs whose workers must be replaced
        self._next_job_at = 0  # earliest time at which the next job may start
        self._search_job = None  # the latest job that was started to get a worker on another host
        self._hosts = Hosts()
        self._early_deaths = collections.Counter()  # consecutive workers that ended before they were ready, by host
        self._unusable = {}  # maps each host whose workers fail to start to its site, the reason and the cause
        self._sources = Sources()
        self._environment = None
        self._files = Files()
        self._needed = 0  # the version of the files that the newest call needs
        self._versions = {}  # maps each job to the version of the files that it started with
        self._unchecked = []  # calls for which the files were not checked yet, each with the dependent flag of on_calls
        self._listing = None  # unchecked calls that wait for the file list; None if no list was requested
        self._check = self._closing = False
        self._used = time.monotonic()
        self._program = Program(flags, self.post)
        self._segments = _buffers.Segments()
        self.thread = threading.Thread(target=self._run, name="zorilla-scheduler", daemon=True)
        self.thread.start()

    def post(self, name, *arguments):
        self._events.put((name, arguments))

    def _run(self):
        while not self._closing or self._has_calls() or any(w.used for w in self._workers.values()):
            try:
                for _ in range(max(1, self._events.qsize())):
                    self._handle(*self._events.get())
                if not self.broken:
                    self._check_files()
                    self._renew()
                    self._assign()
                    self._grow()
                    if report := self._hosts.report(self._workers.values(), bool(self._waiting)):
                        self._program.request("report", report=report)
            except BaseException as e:  # from a future's callback or a bug; fail all futures so that no caller hangs
                self.on_failure(f"the pool's scheduler thread failed: {e!r}", e)
            self._program.flush()
        self.has_status.set()
        self._segments.close()
        self._files.close()
        self._sources.close()
        self._program.close()
        self._program = None  # break the reference cycle

    def _handle(self, name, arguments):
        getattr(self, "on_" + name)(*arguments)

    def _running(self):
        return sum(len(w.calls) for w in self._workers.values())

    def _has_calls(self):
        return self._waiting or self._hosts.held or self._running()

    def _send(self, worker, *message):
        self._program.send(worker.number, pickle.dumps(message, 4))

    def _check_files(self):
        """Finds the changes to files that new calls must see."""
        if not self._unchecked or self._listing is not None:
            return
        self._listing, self._unchecked = self._unchecked, []
        if self._files.check(with_created=any(dependent for _, dependent in self._listing)):
            self._program.request("list")
        else:
            self._release()

    def _release(self):
        for calls, dependent in self._listing:
            self._needed = self._files.version if dependent else max(self._needed, self._files.edited)
            for call in calls:
                call.version = self._needed
        self._listing = None

    def _update(self, w, version):
        """Updates a worker's files to a version. Returns False if the worker must be replaced instead."""
        if w.version < version:
            entries = self._files.update(w.number, w.version)
            if entries is None:
                w.retired = True
                self._outdated.add(w.job)
                self.post("wake")
                return False
            w.version = self._files.version
            self._send(w, "update", w.version, entries)
        return True

    def _renew(self):
        """Replaces workers whose files are out of date, each when its calls have ended."""
        if self._check and self._sources.edited():
            self._outdated.update(self._jobs)
        self._check = False
        ending = self._closing and not self._waiting and not self._hosts.held and not any(w.unfinished() for w in self._workers.values())
        for w in list(self._workers.values()):
            w.retired |= ending or w.job in self._outdated
            if w.retired and not w.calls and w.used:
                w.last_call, w.last_data_at = Call(int, (), {}), time.monotonic()
                self._send(w, "closing")
                self._start(w, w.last_call)
            elif w.retired and not w.calls:
                self._close(w)
        for job in self._outdated - {w.job for w in self._workers.values()}:
            self._outdated.remove(job)
            self._jobs.pop(job, None)
            self._program.request("stop", number=job)

    def _close(self, worker):
        self._program.request("close", number=worker.number)
        del self._workers[worker.number]
        self._requeue(worker.unfinished())

    def _requeue(self, calls):
        for call in reversed(calls):
            if call in self._hosts.held:
                self._hosts.repeat(call)
            else:
                self._waiting.appendleft(call)

    def _fail(self, w, call, seconds, error, summary):
        """Fails a call, or holds the error if the call may succeed on another host."""
        if self.status["hosts"] > 1 or call in self._hosts.held or any(other.where != w.where for other in self._workers.values()):
            self._hosts.failed(w.where, call, seconds, error, summary)
            w.capacity = 1
        else:
            call.fail(error)

    def _free(self, workers):
        """Returns the workers that have room for a call. After failures the pool may have more than max_workers."""
        free = [w for w in workers if len(w.calls) < w.capacity and not w.retired]
        if self._most and len(self._workers) > self._most:
            room = self._most - sum(bool(w.calls) for w in self._workers.values())
            free = [w for w in free if w.calls or (room := room - 1) >= 0]
        return free

    def _assign_repeats(self, ready):
        while repeat := self._hosts.next_repeat(ready, lambda hosts: self._free(w for w in ready if w.where in hosts)):
            call, w = repeat
            if self._update(w, call.version):
                self._start(w, call)
            else:
                self._hosts.repeat(call)

    def _assign_probes(self, ready):
        for w in ready:
            if self._hosts.paused.get(w.where) and not w.calls and self._is_due() and self._free([w]):
                if self._update(w, self._waiting[0].version):
                    self._start(w, self._waiting.popleft())
                    self._hosts.probed(w.where)

    def _assign(self):
        """Assigns waiting calls in rounds, starting with the workers that have the fewest.

        It returns early after it has copied large arguments that a worker must download. Otherwise the network
        would be idle until the calls of all workers are copied, because this thread also serves the downloads.
        """
        free = [w for w in self._workers.values() if w.takes_calls()]
        if self._hosts.held or self._hosts.paused:
            self._assign_repeats(free)
            self._assign_probes(free)
            free = [w for w in free if w.where not in self._hosts.paused]
        while self._is_due() and (free := self._free(free)):
            fewest = min(len(w.calls) for w in free)
            for w in free:
                if self._is_due() and len(w.calls) == fewest and self._update(w, self._waiting[0].version):
                    call = self._waiting.popleft()
                    self._start(w, call)
                    if call.copied > AHEAD_BYTES and not w.shares_memory:
                        with contextlib.suppress(queue.Empty):
                            self._handle(*self._events.get(timeout=REQUEST_WAIT))
                        self.post("wake")
                        return

    def _is_due(self):
        return self._waiting and self._waiting[0].version is not None

    def _start(self, w, call):
        w.used = call is not w.last_call
        if not call.start(self._segments, self._globals):
            return
        number = next(self._numbers)
        try:
            self._send_call(w, number, call)
        except MemoryError as e:
            self._fail(w, call, 0, e, str(e).partition("\n")[0])
            return

        w.calls[number] = call
        if call.copied:
            w.capacity = min(w.capacity, w.most_calls(call.copied))
            self._program.flush()  # the worker need not wait until the next call is copied

    def _send_call(self, w, number, call):
        is_local = w.shares_memory or self.status["local"] and not self._segments.probe()
        self._send(w, "call", number, call.is_chunk, call.packed, call.keywords, call.bindings, call.describe_blobs(is_local))

    def _grow(self):
        while self._waiting and self._waiting[0].future.cancelled():
            self._waiting.popleft().cancel()
        repeats = self._hosts.count_repeats()
        if not (self._is_due() or repeats) or time.monotonic() < self._next_job_at:
            return
        most = self._most or max(FIRST_WORKERS, 2 * len(self._workers))
        want = min(most, len(self._waiting) + repeats + self._running())
        have = sum(n for job, n in self._jobs.items() if job not in self._outdated)
        have += sum(w.job in self._outdated for w in self._workers.values())
        if self._hosts.paused:  # these workers hold their slots, so that new ones start elsewhere
            have -= sum(w.where in self._hosts.paused for w in self._workers.values())
        if have < want and (self._most or have <= 1.5 * len(self._workers) or 2 * have <= want):
            stuck = self._unusable and not any(w.capacity for w in self._workers.values())
            self._start_job(min(most - have, max(want - have, have // 2)), self._usable_sites() if stuck else [])  # prefer a few large jobs

    def _search(self):
        """Requests workers on another host, where failed calls can run again."""
        job, sites = self._search_job, self._hosts.search
        workers = [w for w in self._workers.values() if w.job == job]
        if not sites:
            self._search_job = None
            if job in self._jobs and not workers:
                self._outdated.add(job)
        elif sum(w.capacity > 0 for w in workers) >= self._jobs.get(job, 0) and time.monotonic() >= self._next_job_at:
            # A site may offer the other slots of the same host first, so the number doubles.
            self._search_job = self._start_job(max(1, sum(w.site in sites for w in self._workers.values())), sites)

    def _start_job(self, workers, sites):
        job = next(self._numbers)
        self._jobs[job], self._next_job_at = workers, float("inf")
        self._versions[job] = self._files.version
        self._program.request("start", number=job, workers=workers, env=self._environment, sites=sites)
        return job

    def _usable_sites(self):
        return sorted(set(self.status["sites"]) - {site for site, _, _ in self._unusable.values()})

    def _reject(self, w, why, cause=None):
        """Records that a host's workers fail to start. on_status fails the pool if no other host is left."""
        if w.where not in self._unusable:
            detail = f": {str(cause).splitlines()[-1]}" if cause else ""
            first, newline, hint = why.partition("\n")
            show("stderr", f"zorilla: warning: {first}{detail}{newline}{hint}\n")
        self._unusable[w.where] = w.site, why, cause

    # From the executor.

    def on_wake(self):
        pass

    def on_environment(self, environment):
        if environment != self._environment:
            self._environment = environment
            self._outdated.update(self._jobs)

    def on_setup(self, setup, initializer):
        """Stores what new workers need. initializer is a Call the first time, and None for a later cell of a notebook."""
        if not initializer:
            if setup["settings"] != self._setup["settings"]:
                self._setup["settings"] = setup["settings"]
                self._outdated.update(self._jobs)
            return

        self._setup, self._initializer = setup, initializer
        self._globals.initializing = has_initializer = initializer.values[0] is not int
        needs = self._globals.first_needs(initializer.snapshot, has_initializer, bool(setup["preamble"]))
        if not initializer.start(self._segments, self._globals, needs):
            error = initializer.future.exception()
            hint = "create the object in the initializer; to share a value between calls, return it"
            self.on_failure(f"the pool's initializer or its arguments cannot be pickled: {error}\nhint: {hint}", error)
        self._globals.initializing = False

    def on_calls(self, calls, dependent):
        """Queues new calls. Dependent calls must also see the files that earlier calls have written."""
        self._waiting.extend(calls)
        self._unchecked.append((calls, dependent))
        self._check, self._used = True, time.monotonic()
        if self.broken:
            self.on_failure(self.broken)

    def on_abort(self, futures):
        """Cancels the calls of the given futures, even if they are running. None means all calls."""
        for w in list(self._workers.values()):
            if any(futures is None or c.future in futures for c in w.calls.values()):
                self._close(w)
                self._outdated.add(w.job)  # a call that holds the interpreter's lock can be stopped only with its job
        for call in [call for call in self._hosts.held if futures is None or call.future in futures]:
            self._hosts.release(call)
        waiting, self._waiting = self._waiting, collections.deque()
        for call in waiting:
            if futures is not None and call.future not in futures:
                self._waiting.append(call)
            elif not call.cancel():
                call.fail(CancelledError())

    def on_shutdown(self, cancel):
        self._closing = True
        if cancel:
            self._check_files()
            self._renew()
            self._assign()  # as in ProcessPoolExecutor, calls that an idle worker can take are not cancelled
            self._waiting = collections.deque(c for c in self._waiting if not c.cancel())

    # From the zorilla process.

    def on_failure(self, why, cause=None):
        self.broken = self.broken or why
        self.has_status.set()
        for w in list(self._workers.values()):
            self._close(w)
        self._program.request("quit")
        for call in list(self._hosts.held):
            self._hosts.release(call)
        error = BrokenPool(self.broken)
        error.__cause__ = cause
        while self._waiting:
            self._waiting.popleft().fail(error)

    def on_status(self, status):
        self.status = status
        self._segments.trim()
        self.has_status.set()
        for w in list(self._workers.values()):
            if w.last_call and time.monotonic() - w.last_data_at > FINAL_CALL_TIMEOUT:
                show("stderr", f"zorilla: warning: {w.where} is not responding, so files that it wrote after its last call may be missing\n")
                self._close(w)
        ready = [w for w in self._workers.values() if w.takes_calls()]
        if self._has_calls():
            self._used = time.monotonic()
            if status["yield"] and ready:
                min(ready, key=lambda w: len(w.calls)).retired = True
        elif status["yield"] or time.monotonic() - self._used > IDLE_TIMEOUT:
            self._outdated.update(self._jobs)
        else:
            self._globals.release()
        if self._unusable and not ready and not self._usable_sites() and len(self._unusable) >= min(status["hosts"], MAX_UNUSABLE):
            _, reasons, causes = zip(*self._unusable.values())
            self.on_failure("\n".join(reasons[:MAX_UNUSABLE]), causes[0])

    def on_ruling(self, ruling):
        self._hosts.obey(**ruling)
        if not self.broken:
            self._search()

    def on_listed(self, files):
        self._files.set_list(files)
        self._release()

    def on_started(self, job, root):
        self._next_job_at, self._sources.root = 0, root

    def on_ended(self, job, error):
        self._versions.pop(job, None)
        if self._jobs.pop(job, None) is not None and error:
            self._next_job_at = time.monotonic() + 10
            if not self._workers and job != self._search_job:
                self.on_failure(error)

    def on_fewer(self, job):
        if job in self._jobs:
            self._jobs[job] -= 1

    def on_opened(self, number, job, site, where):
        self._workers[number] = w = Worker(number, job, site, where)
        w.retired, w.version = job not in self._jobs, self._versions.get(job, 0)

    def on_closed(self, number, death):
        """Handles a closed worker. death is its exit status, or empty if its host or connection was lost."""
        w = self._workers.pop(number, None)
        if w is None:
            return
        calls = w.unfinished()
        subject = f"the worker process for this call on {w.where}"
        if calls and death:
            self._fail(w, calls.popleft(), 0, WorkerDied(f"{subject} ended with {death}"), f"the worker ended with {death}")
        elif calls:
            calls[0].losses += 1
            if calls[0].losses >= MAX_LOSSES:
                self._hosts.release(calls.popleft(), WorkerDied(f"{subject} was lost, like the {MAX_LOSSES - 1} previous ones"))
        self._requeue(calls)

        if death and not w.capacity:
            self._early_deaths[w.where] += 1
            if self._early_deaths[w.where] >= MAX_LOSSES:
                self._reject(w, f"the pool's workers fail to start: the last one ended with {death} on {w.where}")
                if any(other.capacity for other in self._workers.values()):
                    self._next_job_at = time.monotonic() + 60

    def on_message(self, number, name, arguments):
        if number in self._workers:
            getattr(self, "worker_" + name)(self._workers[number], *arguments)

    # From workers.

    def worker_invalid(self, w):
        self._program.request("close", number=w.number)
        self.on_closed(w.number, "an invalid message")

    def worker_hello(self, w, version, files):
        here = "%d.%d" % sys.version_info[:2]
        if version != here:
            self.on_fewer(w.job)  # the worker holds its slot, so that the next worker starts elsewhere
            self._reject(
                w,
                f"{w.where} has Python {version} and gets no calls, because this program uses Python {here}\n"
                f"hint: run this program in a virtual environment, which is sent to the workers, "
                f"or put python{here} on the workers' PATH with Executor(set={{'setup': ['COMMAND']}})",
            )
            return
        self._sources.add(files)
        self._check = True
        path = []
        for entry in self._sources.path:
            if (below := self._sources.below(entry)) is not None:
                path.append(below)
            if self.status["local"]:
                path.append(os.path.abspath(entry))
        file = self._setup["file"]
        if file and not self.status["local"]:
            file = self._sources.below(file) or file
        self._send(w, "setup", path, {**self._setup, "file": file, "root": self._sources.root}, self._segments.probe())

    def worker_started(self, w, shares_memory):
        w.shares_memory = shares_memory
        self._send_call(w, 0, self._initializer)

    def worker_warning(self, w, text):
        self._globals.warn(text)

    def worker_preamble_failed(self, w, line, traceback):
        script = os.path.basename(self._setup["file"])
        hint = 'workers run that line again; move it under if __name__ == "__main__":'
        hint += ", or send a missing file or module with Executor(input=[...])"
        self._fail_setup(w, f"line {line} of {script} failed on {w.where}\nhint: {hint}", traceback)

    def worker_ready(self, w, traceback):
        if traceback:
            self._fail_setup(w, f"the pool's initializer failed on {w.where}", traceback)
        else:
            w.capacity = 1
            self._early_deaths.pop(w.where, None)
            self._unusable.pop(w.where, None)

    def _fail_setup(self, w, text, traceback):
        """Rejects a worker that could not be set up. Without another host, the pool fails."""
        if self.status["hosts"] > 1:
            self.on_fewer(w.job)  # the worker holds its slot, as in worker_hello
            self._reject(w, text, RemoteTraceback(traceback))
        else:
            self.on_failure(text, RemoteTraceback(traceback))

    def worker_need(self, w, number, index):
        blob = (w.calls[number] if number else self._initializer).blobs[index]
        self._send(w, "blob", number, index, blob.size)
        for piece in _buffers.pieces(blob.data()):
            self._program.send(w.number, piece)
        self._program.flush()

    def worker_lease(self, w, sizes):
        w.leases = [self._segments.lease(size) for size in sizes]
        self._send(w, "leased", [lease and lease.address for lease in w.leases])
        self._program.flush()

    def worker_buffer(self, w, buffer):
        w.buffers.append(buffer)

    def worker_back(self, w, numbers):
        w.capacity = 1
        self._requeue([w.calls.pop(n) for n in numbers])

    def worker_data(self, w, data):
        w.last_data_at = time.monotonic()
        try:
            w.content = w.content or new_content()
            w.content.write(data)
        except OSError as e:
            w.content_error = e

    def worker_wrote(self, w, name, how, detail, version):
        content, error = w.content or new_content(), w.content_error
        w.content, w.content_error, w.last_data_at = None, None, time.monotonic()
        try:
            with content:
                if error:
                    raise error
                # Before its first update a worker does not know the version that its job started with.
                self._files.write(w.number, name, how, detail, max(version, self._versions.get(w.job, 0)), content)
        except (Conflict, OSError) as e:
            w.lost.append(f"a call on {w.where} changed {name}, but the change cannot be applied on this machine: {e}")

    def worker_elsewhere(self, w, path, modified):
        if is_lost(path, modified):
            w.lost.append(f"a call wrote {path} on {w.where}, and the file is not on this machine\nhint: use a relative path in the project")

    def worker_result(self, w, number, data, shared, traceback, seconds):
        """Finishes a call. shared has a flag for each buffer of the result, which is true if the buffer is in its segment."""
        call = w.calls.pop(number)
        buffers, size = (), call.copied
        if shared:
            leases, sent = w.leases, iter(w.buffers)
            size += sum(lease.size for lease in leases if lease) + sum(map(len, w.buffers))
            buffers = (leases[i].read() if flag else next(sent) for i, flag in enumerate(shared))
            w.leases, w.buffers = [], []
        w.capacity = min(w.capacity + 1, 1 + int(AHEAD / max(seconds, 1e-6)), w.most_calls(size))
        w.finished += 1
        if self._most_calls:
            w.capacity = min(w.capacity, self._most_calls - w.finished)
            w.retired |= w.finished >= self._most_calls
        lost, w.lost = w.lost, []
        if lost and call is not w.last_call and traceback is None:
            self._hosts.release(call, WriteError("\n".join(lost[:MAX_WRITE_ERRORS])))
            return
        for text in lost[:MAX_WRITE_ERRORS]:
            show("stderr", f"zorilla: error: {text}\n")
        if call is w.last_call:
            self.lost += lost[:MAX_WRITE_ERRORS]
            return
        error = call.finish(data, buffers, traceback, w.where)
        if error is None:
            self._hosts.succeeded(w.where, call, seconds)
        else:
            self._fail(w, call, seconds, error, traceback.rstrip().rpartition("\n")[2])
