// Package slurm is the queue behind our own sbatch, squeue and their like, so that a program which
// submits to Slurm by itself can use the machines of a session.
//
//	sbatch, srun, scancel ── socket ──► Queue ──► session: one job for each job or task
//	squeue, sacct ◄─────── record ◄───────┘
//
// The commands are in package commands, the record in package record. What a job finds at its worker
// is in pilot/compat/batchjob.
//
// These programs expect a shared file system. Three rules stand in for it:
//
//   - The project and the Python environment have the same absolute paths at the worker as here.
//   - A job's files are taken when it has got its slots, and never within [Settle] of sbatch: submitit
//     writes a job's input after it has got the job's number.
//   - A job is RUNNING until the files that it made or changed are in their places, and those that it
//     removed are gone: package inplace.
//
// Jobs that run at the same time do not see each other's files. Jobs may return code, and later
// jobs run it, so the queue trusts the sites with this machine.
package slurm
