// Package slurm is the dialect of Slurm (14 and newer) for package batch.
//
// Slurm accepts jobs that can never start. A job that exceeds the partition's time limit or number of
// nodes waits forever at one site and is rejected at another. Both limits are therefore checked against
// the site's description before submission, and a job with a reason such as PartitionTimeLimit is reported
// as held. So is a job whose account, QOS or group the partition forbids.
//
// One squeue command lists all of the user's jobs, including finished ones for as long as the controller
// remembers them (MinJobAge). Exit statuses and forgotten jobs are looked up with sacct if accounting
// works, and with scontrol show job, whose output is used only if it describes the requested job. Job IDs
// have the form 123, 123_4 for an array task, and 123;cluster for a job on another cluster.
//
// Features newer than 2014 are used only where they exist. The job script checks for srun --overlap, and
// Slurm's version decides between --gpus-per-node and --gres.
//
// When a job starts, it runs squeue once to check whether it has already been cancelled.
package slurm
