// Package python is the pool of Python processes: the Python package zorilla_grid in this directory, and
// the process that it starts, "zorilla __pool".
//
//	Executor ── pipes ── [Pool] ── channel ── _worker.py, one in each slot
//
// The Executor decides: which call goes where, and how many workers it wants. The Pool runs these as
// jobs of a session, and passes frames on without reading them. A frame on the pipes has the number of
// its worker (4 bytes), its length (8 bytes, both little-endian) and its data; on a channel it has no
// number. Worker 0 is the Pool itself, which speaks JSON:
//
//	from Python   start JOB WORKERS ENV, stop JOB, close WORKER, list, quit
//	to Python     status, once a second; started JOB ROOT; fewer JOB; ended JOB ERROR
//	              opened WORKER JOB SITE HOST; closed WORKER DEATH; print STREAM TEXT
//	              listed FILES; failure ERROR
//
// Calls see the project as it is when they are submitted, and their changes to files are made here before
// their results are returned. The Pool only lists the files. The Executor and the workers send each other
// the changes: see _files.py and _directory.py.
//
// The one rule: what workers send are pickles, which run code in the user's Python. Who opens a pool
// trusts its sites with this machine.
package python
