// Package slurm is the queue behind Zorilla's own sbatch, squeue and related commands. It lets a
// program that submits to Slurm by itself use the machines of a session.
//
//	sbatch, srun, scancel ── [Client] ──► [Queue] ──► session: one job for each job or array task
//	squeue, sacct ◄──────── [ReadLogs] ◄──── [Log]
//
// The commands are in package commands. They reach the queue through the queue routes of package
// control. Package pilot/compat/batchjob provides the Slurm environment at the worker.
//
// Programs that submit to Slurm expect a shared file system. Three rules replace it:
//
//   - The project and the Python environment have the same absolute paths at the worker as here.
//   - A job's files are copied when the job gets its slots, and at the earliest two seconds after
//     sbatch. The delay is for submitit, which writes a job's input after it has the job's number.
//   - A job is RUNNING until the files that it created or changed are in place here, and the files that
//     it removed are gone. See package inplace.
//
// Jobs that run at the same time do not see each other's files. A job can return code that later jobs
// run, so the queue trusts the sites with this machine.
package slurm
