// Package mpi lets one command, mpirun above all, start processes in all workers of a job.
//
//	worker 0:  mpirun ── zorilla-rsh ── its pilot ══ stream ══╗
//	worker 4:  ranks 4, 5 ── MPI's daemon ── package rsh ── its pilot
//	worker 5:  (on the same host: it keeps a core for rank 5)
//
// Before the command starts, the pilot of worker 0 meets all workers ([Meet], [Attend]). The lowest
// worker of each host leads it: it gets the daemon, the memory and the GPUs of the host's workers, and
// its directory appears there at the path that worker 0's has. Then the command's environment tells
// Open MPI 4 and 5, MPICH and Intel MPI of hosts, slots and agent ([Plan.Install]).
//
// Where a scheduler confines the pilots of one host to different cores, each of them gets a daemon.
//
// The one rule to know: each host uses its own MPI and its own environment. Only what the command has
// changed in the environment travels, and paths in worker 0's MPI become those of the host's.
package mpi
