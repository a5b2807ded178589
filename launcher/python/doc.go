// Package python implements a pool of Python processes. It consists of the Python package zorilla_grid in
// this directory, and of the process that this starts, "zorilla __pool".
//
//	Executor ── pipes ── [Pool] ── channel ── _worker.py, one in each slot
//
// The Executor decides which worker gets each call, and how many workers it wants. The Pool runs the
// workers as jobs of a session, and forwards frames without reading them. A frame on the pipes has the
// number of its worker (4 bytes), its length (8 bytes, both little-endian) and its data. A frame on a
// channel has no number. Worker 0 is the Pool itself, whose messages are JSON:
//
//	from Python   start JOB WORKERS ENV SITES, stop JOB, close WORKER, list, report REPORT, quit
//	to Python     status, once a second; started JOB ROOT; fewer JOB; ended JOB ERROR
//	              opened WORKER JOB SITE HOST; closed WORKER DEATH; print STREAM TEXT
//	              listed FILES; ruling RULING; failure ERROR
//
// With several hosts, the Executor reports failed calls and holds their exceptions. The Pool decides whether the call
// or its host is at fault, by the same policy as a sweep: see hosts.go and _hosts.py.
//
// Calls see the project as it is when they are submitted. Their changes to files are applied on the user's
// machine before their results are returned. The Pool only lists the files. The Executor and the workers
// send each other the changes: see _files.py and _directory.py. _watcher.py saves both from scanning.
//
// Each worker has a lasting __main__, with the globals of the user's program that its calls have used: see
// _globals.py. _settings.py finds the program's other state.
//
// Workers on the user's machine exchange large buffers with the Executor in shared memory, so those bytes
// do not pass through the Pool: see _buffers.py. They also map the files of mapped arrays: see _mappings.py.
//
// Workers send pickles, which can run code in the user's Python process. A user who opens a pool therefore
// trusts its sites with access to this machine.
package python
