// Package mpi lets one command, usually mpirun, start processes in all workers of a job.
//
//	worker 0:  mpirun ── zorilla-rsh ── its pilot ══ stream ═══════╗
//	worker 4:  ranks 4, 5 ── MPI's daemon ── command server ── its pilot
//	worker 5:  (on the same host; it reserves a core for rank 5)
//
// Before the command starts, the pilot of worker 0 contacts all workers ([Meet], [Attend]). The lowest
// rank on each host is the host's leader. It runs MPI's daemon with the memory and GPUs of all the host's
// workers, and its directory appears at the same path as worker 0's. [Plan.Install] then describes the
// hosts, the slots and the agent to Open MPI 4 and 5, MPICH and Intel MPI. If a scheduler confines
// the pilots of one host to different cores, each pilot gets its own daemon.
//
// Each host uses its own MPI and its own environment. Only the command's changes to the environment
// are forwarded, and paths in worker 0's MPI are translated to those of the host's MPI.
package mpi
