// Package process starts, limits and kills the processes of a pilot's workers, and ensures that
// none of their processes or files remain.
//
// A [Supervisor] owns one directory and a fixed number of slots. From its first use, each slot has
// one long-lived guard process, which forks the slot's successive workers:
//
//	pilot ──orders, replies── guard of slot 0 ── worker ── whatever it forks
//	      └─orders, replies── guard of slot 1 ── worker ── …
//
// A worker's stdout and stderr are pipes that the pilot reads directly. The guard exists for the
// cleanup:
//
//   - When the worker's main process exits, the guard, a child subreaper, kills all remaining
//     descendants, including daemons in other sessions. Only then does it report the [Exit]. It may
//     first wait for those that still write results; see [Spec].ResultDirs.
//   - When the pilot dies, the guard reads EOF. It kills all its descendants, removes the slot's
//     working directories and exits.
//   - When the guard dies, the kernel kills the worker's main process and reparents the others to
//     the pilot. The pilot kills them, reports [ErrLost] and starts a new guard.
//   - When both die at once, the kernel kills the main process. The next pilot on the host calls
//     [RemoveStale], which kills the others and removes the directories.
//
// A worker whose directory needs mounts gets a second guard of its slot. That guard makes them in its own mount
// namespace; see [Supervisor.NewOverlayfsDir] and [WorkDir.SetView].
//
// The process that opens a Supervisor becomes a child subreaper. It treats each child that is in
// another session and is not a guard as a stray, and may kill it. So that process must not start
// children with Setsid, and must not have two supervisors open at a time.
//
// The package does not confine a worker, and knows nothing of jobs, ranks or the network. Package
// executor decides what to run, and package enter applies namespaces and filters.
//
// These guards need Linux. On other systems a worker is a plain child, which is killed with its descendants when it
// exits or the pilot dies:
//
//   - On Windows each worker has a job object. Opening a Supervisor also puts the pilot into one, so none of its later
//     children outlives it.
//   - On macOS each worker has a process group, and one guard of package groupguard watches the pilot. A daemon that
//     leaves the group is not killed.
package process
