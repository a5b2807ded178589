// Package batchjob gives a job script what it expects of its scheduler, on any host: the
// variables, the output files, the signal before the end, and the commands.
//
//	guard ── zorilla-job ── the script ── srun ── [mpirun] ── zorilla-task, which becomes PROGRAM
//	              ▲             └──────── scancel, scontrol, qdel, bkill
//	              └──────────── control pipe ───────┘
//
// All but the script, mpirun and PROGRAM are the pilot's binary under other names: see [Main].
// [Job.Install] makes a directory with these names and the description of the job; the script has
// it first on its PATH. In bash it stays first, whatever profiles and modules do (start.bash). Other
// shells have it first when they start.
//
// The one rule to know: nothing here talks to a real scheduler. The job's number is one that no
// real job has, and the commands act on this worker alone. So a script behaves the same on a
// workstation and inside a pilot's own Slurm job, which it cannot end by mistake.
//
// A script that asks for several hosts runs in worker 0 and has a worker for each node. Its srun and
// mpirun reach the others by package mpi.
//
// A script that was given to our own sbatch (launcher/slurm) has the number that this has printed, and
// starts in a mount namespace with the paths of the machine that submitted it.
//
// The variables are those of sbatch(1), qsub(1) and bsub(1). Those that a scheduler sets only on
// request, such as SLURM_NTASKS, are set only on request here too: programs decide by them.
package batchjob
