package batch

import (
	"slices"
	"strings"
)

// Variables are names, as patterns of sh, of what a queueing system and its users put
// into the environment. A submit command hands the environment it runs in to the job,
// and listing commands take flags from there. Whoever types zorilla in a job, or keeps
// filters in a start file, is not to change what a run submits and sees.
type Variables struct {
	Job  []string // set in a job, and true in that job only
	Keep []string // matched by Job or View, but how clusters and users configure the system
	View []string // by which people shape what commands print, or which jobs they mean
}

// What jobs set whatever their queueing system is.
var (
	// ranks tell a process its place among those that a launcher of parallel programs
	// has started.
	ranks = []string{"PMI_*", "PMI2_*", "PMIX_*", "PRTE_*", "PALS_*", "HYDI_*", "MPI_LOCALRANKID", "MPI_LOCALNRANKS", "MV2_COMM_WORLD_*",
		"OMPI_COMM_WORLD_*", "OMPI_UNIVERSE_SIZE", "OMPI_APP_CTX_NUM_PROCS", "OMPI_FIRST_RANKS", "OMPI_NUM_APP_CTX", "OMPI_FILE_LOCATION",
		"OMPI_ARGV", "OMPI_COMMAND", "OMPI_MCA_ess*", "OMPI_MCA_orte_*", "OMPI_MCA_pmix*", "OMPI_MCA_initial_wdir"}

	// grants name what a job was granted: GPUs, and what our own scripts tell of it.
	grants = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "ZE_AFFINITY_MASK",
		"GAT_JOB", "GAT_JOB_*", "GAT_NODE", "GAT_CORES", "GAT_MEMORY", "GAT_GPUS", "GAT_LEFT", "GAT_NOTIFY"}
)

// The variables of each system.
var (
	// SlurmVariables are those of Slurm, which adds some with each version: all that are
	// not known to configure it count as a job's.
	SlurmVariables = Variables{
		Job: []string{"SLURM_*", "SLURMD_*", "SBATCH_ARRAY_INX", "SBATCH_CPU_BIND*", "SBATCH_MEM_BIND*", "SBATCH_MEM_PER_*", "SBATCH_CPUS_PER_*",
			"SBATCH_WAIT", "SBATCH_INPUT", "SBATCH_OUTPUT", "SBATCH_ERROR", "SBATCH_DEPENDENCY"},
		Keep: []string{"SLURM_CONF", "SLURM_CONF_SERVER", "SLURM_CONF_DIR", "SLURM_JWT", "SLURM_CLUSTERS", "SLURM_ROOT", "SLURM_HOME", "SLURM_DIR",
			"SLURM_PREFIX", "SLURM_PATH", "SLURM_ACCOUNT", "SLURM_PARTITION", "SLURM_QOS", "SLURM_RESERVATION", "SLURM_WCKEY", "SLURM_TMPDIR"},
		View: []string{"SINFO_*", "SQUEUE_*", "SACCT_*", "SCONTROL_*", "SCANCEL_*", "SHOW_*"},
	}

	// SGEVariables are those of the Grid Engine family.
	SGEVariables = Variables{
		Job: []string{"JOB_ID", "JOB_NAME", "JOB_SCRIPT", "NSLOTS", "NHOSTS", "NQUEUES", "PE", "PE_HOSTFILE", "QUEUE", "REQUEST", "RESTARTED", "ARC",
			"ENVIRONMENT", "SGE_*"},
		Keep: []string{"SGE_ROOT", "SGE_CELL", "SGE_CLUSTER_NAME", "SGE_QMASTER_PORT", "SGE_EXECD_PORT", "SGE_ARCH", "SGE_BINARY_PATH"},
	}

	// PBSVariables are those of PBS and Torque, whose configuration has the same prefix
	// and many more names than a job.
	PBSVariables = Variables{
		Job: []string{"PBS_O_*", "PBS_JOB*", "PBS_ARRAY*", "PBS_ENVIRONMENT", "PBS_NODE*", "PBS_NUM_*", "PBS_NP", "PBS_PPN", "PBS_GPUFILE",
			"PBS_MICFILE", "PBS_QUEUE", "PBS_TASKNUM", "PBS_VNODENUM", "PBS_VERSION", "PBS_WALLTIME", "PBS_MOMPORT", "PBS_SID", "PBS_COOKIE",
			"PBS_HOOK_*", "NCPUS", "OMP_NUM_THREADS"},
		View: []string{"PBS_QSTAT_*"},
	}

	// customVariables are those that a system which is described in texts may have:
	// LSF's, OAR's, and all with names that mean nothing else.
	customVariables = Variables{
		Job: slices.Concat(SlurmVariables.Job, PBSVariables.Job[:len(PBSVariables.Job)-1], []string{"JOB_ID", "NSLOTS", "PE_HOSTFILE", "SGE_*", "LSB_*",
			"LS_JOBPID", "LS_SUBCWD", "OAR_*", "COBALT_*", "FLUX_*"}),
		Keep: slices.Concat(SlurmVariables.Keep, SGEVariables.Keep),
		View: slices.Concat(SlurmVariables.View, PBSVariables.View),
	}
)

// With adds another system's variables.
func (v Variables) With(w Variables) Variables {
	return Variables{slices.Concat(v.Job, w.Job), slices.Concat(v.Keep, w.Keep), slices.Concat(v.View, w.View)}
}

// outside is sh that forgets what a command at the host is not to inherit.
func (v Variables) outside() string { return v.forget(slices.Concat(v.Job, v.View, ranks, grants)) }

// inside is sh that forgets what is told to a job for its first process alone. What was
// granted stays: the job's script has put that into variables of its own.
func (v Variables) inside() string { return v.forget(slices.Concat(v.Job, ranks)) }

// forget is sh that unsets the variables that match patterns. Names that sh does not take
// are none of a queueing system's.
func (v Variables) forget(patterns []string) string {
	var b strings.Builder
	b.WriteString("for gat_v in $(PATH=${gat_path:-$PATH}; env | sed -n 's/^\\([A-Za-z_][A-Za-z0-9_]*\\)=.*/\\1/p'); do\ncase $gat_v in\n")
	if len(v.Keep) > 0 {
		b.WriteString(strings.Join(v.Keep, " | ") + ") ;;\n")
	}
	b.WriteString(strings.Join(patterns, " | ") + ") unset \"$gat_v\" ;;\nesac\ndone\n")
	return b.String()
}
