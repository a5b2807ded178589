// Package batchjob gives a job script what it expects of its scheduler, on any host: variables,
// output files, the warning signal before the wall time ends, and commands such as srun.
//
//	guard ── zorilla-job ── the script ── srun ── [mpirun] ── zorilla-task, which executes PROGRAM
//	              ▲             └──────── scancel, scontrol, qdel, bkill
//	              └──────────── control pipe ───────┘
//
// Except for the script, mpirun and PROGRAM, these are the pilot's binary under other names; see
// [Main]. [Allocation.Install] creates a directory with those names and the job's description, which
// is first in the script's PATH. In bash it stays first, even if a profile or module changes PATH
// (start.bash).
//
// Nothing here contacts a real scheduler. The job's number is larger than any real one, and the
// commands affect only this worker. So a script behaves the same on a workstation and inside a
// pilot's own Slurm job, which it cannot cancel by mistake.
//
// A script that asks for several hosts runs in worker 0, and each worker is one of its nodes. Its
// srun and mpirun reach the other workers through package mpi.
//
// A script that was submitted with zorilla's sbatch (launcher/slurm) has the number that sbatch has
// printed. The executor starts zorilla-job in a mount namespace with the paths of the submitting
// machine; see package enter.
//
// The variables are those of sbatch(1), qsub(1) and bsub(1). A variable that a scheduler sets only on
// request, such as SLURM_NTASKS, is set only on request here too, because programs test for it.
package batchjob
