package batch

import (
	"slices"
	"strings"
)

// Variables lists, as shell patterns, the environment variables that a batch scheduler and its users set.
// They are unset before the scheduler's commands run, because a submit command passes its environment on
// to the job and listing commands read options from it. Otherwise, starting zorilla inside a job, or
// setting filters in a shell startup file, would change what a run submits and lists.
type Variables struct {
	Job  []string // set inside a job, and valid only in that job
	Keep []string // exceptions to Job and View that configure the scheduler
	View []string // user settings that change the commands' output or job selection
}

// Environment variables that a job may have, whichever scheduler started it. They are listed so that they
// can be unset before a scheduler's commands run.
var (
	// ranks lists the environment variables in which programs such as mpirun pass a process its rank.
	ranks = []string{"PMI_*", "PMI2_*", "PMIX_*", "PRTE_*", "PALS_*", "HYDI_*", "MPI_LOCALRANKID", "MPI_LOCALNRANKS", "MV2_COMM_WORLD_*",
		"OMPI_COMM_WORLD_*", "OMPI_UNIVERSE_SIZE", "OMPI_APP_CTX_NUM_PROCS", "OMPI_FIRST_RANKS", "OMPI_NUM_APP_CTX", "OMPI_FILE_LOCATION",
		"OMPI_ARGV", "OMPI_COMMAND", "OMPI_MCA_ess*", "OMPI_MCA_orte_*", "OMPI_MCA_pmix*", "OMPI_MCA_initial_wdir"}

	// grants lists the variables that describe a job's granted resources: its GPUs, and the values that
	// this package's scripts export.
	grants = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "ZE_AFFINITY_MASK",
		"GAT_JOB", "GAT_JOB_*", "GAT_NODE", "GAT_CORES", "GAT_MEMORY", "GAT_GPUS", "GAT_LEFT", "GAT_CLOCK", "GAT_NOTIFY"}
)

// The environment variables of each scheduler.
var (
	// SlurmVariables are the variables of Slurm. Each version adds new ones, so all that are not known to
	// be configuration count as job variables.
	SlurmVariables = Variables{
		Job: []string{"SLURM_*", "SLURMD_*", "SBATCH_ARRAY_INX", "SBATCH_CPU_BIND*", "SBATCH_MEM_BIND*", "SBATCH_MEM_PER_*", "SBATCH_CPUS_PER_*",
			"SBATCH_WAIT", "SBATCH_INPUT", "SBATCH_OUTPUT", "SBATCH_ERROR", "SBATCH_DEPENDENCY"},
		Keep: []string{"SLURM_CONF", "SLURM_CONF_SERVER", "SLURM_CONF_DIR", "SLURM_JWT", "SLURM_CLUSTERS", "SLURM_ROOT", "SLURM_HOME", "SLURM_DIR",
			"SLURM_PREFIX", "SLURM_PATH", "SLURM_ACCOUNT", "SLURM_PARTITION", "SLURM_QOS", "SLURM_RESERVATION", "SLURM_WCKEY", "SLURM_TMPDIR"},
		View: []string{"SINFO_*", "SQUEUE_*", "SACCT_*", "SCONTROL_*", "SCANCEL_*", "SHOW_*"},
	}

	// SGEVariables are the variables of the Grid Engine family.
	SGEVariables = Variables{
		Job: []string{"JOB_ID", "JOB_NAME", "JOB_SCRIPT", "NSLOTS", "NHOSTS", "NQUEUES", "PE", "PE_HOSTFILE", "QUEUE", "REQUEST", "RESTARTED", "ARC",
			"ENVIRONMENT", "SGE_*"},
		Keep: []string{"SGE_ROOT", "SGE_CELL", "SGE_CLUSTER_NAME", "SGE_QMASTER_PORT", "SGE_EXECD_PORT", "SGE_ARCH", "SGE_BINARY_PATH"},
	}

	// PBSVariables are the variables of PBS and Torque. Job variables are listed explicitly, because the
	// far more numerous configuration variables have the same prefix.
	PBSVariables = Variables{
		Job: []string{"PBS_O_*", "PBS_JOB*", "PBS_ARRAY*", "PBS_ENVIRONMENT", "PBS_NODE*", "PBS_NUM_*", "PBS_NP", "PBS_PPN", "PBS_GPUFILE",
			"PBS_MICFILE", "PBS_QUEUE", "PBS_TASKNUM", "PBS_VNODENUM", "PBS_VERSION", "PBS_WALLTIME", "PBS_MOMPORT", "PBS_SID", "PBS_COOKIE",
			"PBS_HOOK_*", "NCPUS", "OMP_NUM_THREADS"},
		View: []string{"PBS_QSTAT_*"},
	}

	// customVariables are the variables that the scheduler of a custom dialect may use: those of LSF and
	// OAR, and those of other schedulers if their names have no other meaning.
	customVariables = Variables{
		Job: slices.Concat(SlurmVariables.Job, PBSVariables.Job[:len(PBSVariables.Job)-1], []string{"JOB_ID", "NSLOTS", "PE_HOSTFILE", "SGE_*", "LSB_*",
			"LS_JOBPID", "LS_SUBCWD", "OAR_*", "COBALT_*", "FLUX_*"}),
		// LSF's defaults choose the queue, the groups, and the project that is charged.
		Keep: slices.Concat(SlurmVariables.Keep, SGEVariables.Keep, []string{"LSB_DEFAULT*"}),
		View: slices.Concat(SlurmVariables.View, PBSVariables.View),
	}
)

// With returns the union of v and w.
func (v Variables) With(w Variables) Variables {
	return Variables{slices.Concat(v.Job, w.Job), slices.Concat(v.Keep, w.Keep), slices.Concat(v.View, w.View)}
}

// outside returns shell code that unsets the variables that commands on the login host must not inherit.
func (v Variables) outside() string { return v.unset(slices.Concat(v.Job, v.View, ranks, grants)) }

// inside returns shell code that unsets the variables that are meant only for a job's first process. The
// variables in grants remain set, including those into which the job script has copied the granted
// resources.
func (v Variables) inside() string { return v.unset(slices.Concat(v.Job, ranks)) }

// unset returns shell code that unsets the variables that match patterns, except those in v.Keep. It
// ignores names that are not valid in sh, since no scheduler uses them.
func (v Variables) unset(patterns []string) string {
	var b strings.Builder
	b.WriteString("for gat_v in $(PATH=${gat_path:-$PATH}; env | sed -n 's/^\\([A-Za-z_][A-Za-z0-9_]*\\)=.*/\\1/p'); do\ncase $gat_v in\n")
	if len(v.Keep) > 0 {
		b.WriteString(strings.Join(v.Keep, " | ") + ") ;;\n")
	}
	b.WriteString(strings.Join(patterns, " | ") + ") unset \"$gat_v\" ;;\nesac\ndone\n")
	return b.String()
}
