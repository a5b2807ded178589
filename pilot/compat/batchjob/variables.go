package batchjob

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Base returns the initial environment of a job script, before the user's own variables are added. It
// removes from env the variables of any enclosing batch job, and adds the script's defaults. If
// fromTerminal is true, env comes from the user's terminal, and the variables in s.Withheld are removed
// too.
func Base(env []string, s *wire.Script, fromTerminal bool) []string {
	env = slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return isJobVariable(name) || (fromTerminal && slices.Contains(s.Withheld, name))
	})
	return slices.Concat(s.Defaults, env) // for duplicate names the last value wins
}

// isJobVariable reports whether a variable is one that a scheduler sets for a job.
func isJobVariable(name string) bool {
	hasAnyPrefix := func(list string) bool {
		return slices.ContainsFunc(strings.Fields(list), func(prefix string) bool { return strings.HasPrefix(name+"=", prefix) })
	}
	return hasAnyPrefix(`SLURM_ SLURMD_ PBS_O_ PBS_JOB PBS_ARRAY PBS_NODE PBS_NUM_ PBS_NP= PBS_QUEUE= PBS_ENVIRONMENT= PBS_GPUFILE= NCPUS=
		SGE_O_ SGE_TASK_ JOB_ID= JOB_NAME= NSLOTS= NHOSTS= PE_HOSTFILE= LSB_ LS_SUBCWD=`) && !hasAnyPrefix("SLURM_CONF SLURM_DIR= SLURM_ROOT= SLURM_HOME=")
}

// setenv sets each environment variable in the space-separated list names to value.
func setenv(names string, value any) {
	for name := range strings.FieldsSeq(names) {
		_ = os.Setenv(name, fmt.Sprint(value))
	}
}

// setNonZero is like setenv but does nothing for a zero value, which means not requested.
func setNonZero[T comparable](names string, value T) {
	var none T
	if value != none {
		setenv(names, value)
	}
}

// setDefault is like setenv but does not change variables that already have a value.
func setDefault(names string, value any) {
	for name := range strings.FieldsSeq(names) {
		if os.Getenv(name) == "" {
			setenv(name, value)
		}
	}
}

// setVariables gives this process the variables of the script's scheduler.
func (alloc *Allocation) setVariables() error {
	setenv("PATH", alloc.dir.pathWithCommands())
	if err := alloc.writeHosts(); err != nil {
		return err
	}
	if alloc.plan == nil {
		alloc.setMPI()
	}
	switch alloc.Scheduler {
	case wire.Slurm:
		alloc.setSlurm()
	case wire.PBS:
		return alloc.setPBS()
	case wire.GridEngine:
		alloc.setGridEngine()
	case wire.LSF:
		alloc.setLSF()
	}
	return nil
}

func (alloc *Allocation) setSlurm() {
	setenv("SLURM_JOB_ID SLURM_JOBID", alloc.number())
	setenv("SLURM_JOB_NAME", alloc.Name)
	setenv("SLURM_JOB_USER", user())
	setenv("SLURM_JOB_UID", os.Getuid())
	setenv("SLURM_JOB_GID", os.Getgid())
	setenv("SLURM_JOB_PARTITION", alloc.queue())
	setNonZero("SLURM_JOB_ACCOUNT", alloc.Account)
	setenv("SLURM_CLUSTER_NAME", alloc.Site)
	setenv("SLURM_SUBMIT_DIR", alloc.SubmitDir)
	setenv("SLURM_SUBMIT_HOST", alloc.SubmitHost)
	setenv("SLURM_TMPDIR SLURM_JOBTMP", alloc.Temp)
	setNonZero("SLURM_RESTART_COUNT", restarts())

	nodes := alloc.nodes()
	setenv("SLURM_JOB_NODELIST SLURM_NODELIST", strings.Join(nodes, ","))
	setenv("SLURMD_NODENAME", nodes[0])
	setenv("SLURM_JOB_NUM_NODES SLURM_NNODES", len(nodes))
	setenv("SLURM_NODEID SLURM_PROCID SLURM_LOCALID SLURM_GTIDS", 0)
	setenv("SLURM_CPUS_ON_NODE", alloc.Cores)
	setenv("SLURM_JOB_CPUS_PER_NODE", countsText(slices.Repeat([]int{alloc.Cores}, len(nodes))))
	setenv("SLURM_TASKS_PER_NODE", countsText(blocks(cmp.Or(alloc.allProcesses(), len(nodes)*max(1, alloc.Cores/max(alloc.ProcessCores, 1))), len(nodes))))
	setNonZero("SLURM_NTASKS SLURM_NPROCS", alloc.allProcesses())
	setNonZero("SLURM_CPUS_PER_TASK", alloc.ProcessCores)
	if alloc.PerHost {
		setenv("SLURM_NTASKS_PER_NODE", alloc.Processes)
	}
	if alloc.MemoryPerCore > 0 {
		setenv("SLURM_MEM_PER_CPU", alloc.MemoryPerCore>>20)
	} else {
		setNonZero("SLURM_MEM_PER_NODE", alloc.Memory>>20)
	}
	setNonZero("SLURM_GPUS", alloc.GPUs*len(nodes))
	setNonZero("SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE", alloc.GPUs)
	setNonZero("SLURM_GPUS_PER_TASK", alloc.ProcessGPUs)
	setNonZero("SLURM_JOB_GPUS", strings.Join(alloc.devices(), ","))

	if a := alloc.Array; a.Count > 0 {
		setenv("SLURM_ARRAY_JOB_ID", alloc.arrayNumber())
		setenv("SLURM_ARRAY_TASK_MIN", a.First)
		setenv("SLURM_ARRAY_TASK_MAX", a.Last)
		setenv("SLURM_ARRAY_TASK_STEP", a.Step)
		setenv("SLURM_ARRAY_TASK_COUNT", a.Count)
	}
}

func (alloc *Allocation) setPBS() error {
	setenv("PBS_JOBID", fmt.Sprintf("%d.%s", alloc.number(), alloc.Site))
	setenv("PBS_JOBNAME", alloc.Name)
	setenv("PBS_ENVIRONMENT", "PBS_BATCH")
	setenv("PBS_QUEUE PBS_O_QUEUE", alloc.queue())
	setNonZero("PBS_ACCOUNT", alloc.Account)
	setenv("PBS_JOBDIR", alloc.SubmitDir)
	setenv("PBS_JOBFS", alloc.Temp)
	alloc.setOrigin("PBS_O_")

	setenv("PBS_NODEFILE", alloc.dir.file(hostsName))
	setenv("PBS_NUM_NODES", len(alloc.nodes()))
	setenv("PBS_TASKNUM", 1)
	setenv("PBS_NODENUM", 0)
	setenv("PBS_NP PBS_NCPUS", alloc.Cores*len(alloc.nodes()))
	setenv("PBS_NUM_PPN", alloc.Cores)
	threads := cmp.Or(alloc.ProcessCores, max(1, alloc.Cores/max(alloc.Processes, 1)))
	setenv("NCPUS", threads)
	// Set no default for several processes: Torque's ppn may count processes or threads.
	if alloc.ProcessCores > 0 || alloc.Processes <= 1 {
		setDefault("OMP_NUM_THREADS", threads)
	}
	if alloc.Array.Count > 0 {
		setenv("PBS_JOBID", fmt.Sprintf("%d[%d].%s", alloc.arrayNumber(), task(), alloc.Site))
		setenv("PBS_ARRAYID", task())
		setenv("PBS_ARRAY_ID", fmt.Sprintf("%d[].%s", alloc.arrayNumber(), alloc.Site))
	}

	var gpus strings.Builder
	for _, d := range alloc.devices() {
		fmt.Fprintf(&gpus, "%s-gpu%s\n", host(), d)
	}
	setenv("PBS_GPUFILE", alloc.dir.file(gpusName))
	return os.WriteFile(alloc.dir.file(gpusName), []byte(gpus.String()), 0o600)
}

func (alloc *Allocation) setGridEngine() {
	setenv("JOB_ID", alloc.schedulerNumber())
	setenv("JOB_NAME REQUEST", alloc.Name)
	setenv("JOB_SCRIPT", alloc.scriptPath())
	setenv("QUEUE", alloc.queue())
	setenv("HOSTNAME", host())
	setenv("ENVIRONMENT", "BATCH")
	setenv("RESTARTED", min(restarts(), 1))
	setenv("SGE_CWD_PATH", alloc.SubmitDir)
	alloc.setOrigin("SGE_O_")

	setenv("NSLOTS", alloc.Cores)
	setenv("NHOSTS NQUEUES", 1)
	setenv("PE_HOSTFILE", alloc.dir.file(slotsName))
	if a := alloc.Array; a.Count > 0 {
		setenv("SGE_TASK_FIRST", a.First)
		setenv("SGE_TASK_LAST", a.Last)
		setenv("SGE_TASK_STEPSIZE", a.Step)
	} else {
		setenv("SGE_TASK_ID SGE_TASK_FIRST SGE_TASK_LAST SGE_TASK_STEPSIZE", "undefined")
	}
}

func (alloc *Allocation) setLSF() {
	setenv("LSB_JOBID", alloc.schedulerNumber())
	setenv("LSB_JOBNAME", alloc.Name)
	setenv("LSB_JOBINDEX", task())
	setNonZero("LSB_JOBINDEX_END", alloc.Array.Last)
	setNonZero("LSB_JOBINDEX_STEP", alloc.Array.Step)
	setenv("LSB_QUEUE", alloc.queue())
	setenv("LSB_SUB_HOST", alloc.SubmitHost)
	setenv("LS_SUBCWD", alloc.SubmitDir)

	each, counted := alloc.hostLists()
	setenv("LSB_DJOB_NUMPROC LSB_MAX_NUM_PROCESSORS", cmp.Or(alloc.AllProcesses, alloc.Cores*len(counted)))
	setenv("LSB_DJOB_HOSTFILE", alloc.dir.file(hostsName))
	setenv("LSB_HOSTS", strings.Join(each, " "))
	setenv("LSB_MCPU_HOSTS", strings.Join(counted, " "))
}

// setOrigin sets the variables in which PBS and Grid Engine describe where a job was submitted. The paths
// refer to this host.
func (alloc *Allocation) setOrigin(prefix string) {
	setenv(prefix+"WORKDIR", alloc.SubmitDir)
	setenv(prefix+"HOST", alloc.SubmitHost)
	setenv(prefix+"LOGNAME", user())
	for _, name := range []string{"HOME", "PATH", "SHELL"} {
		setNonZero(prefix+name, os.Getenv(name))
	}
}

// setMPI makes mpirun start its processes on this host. OMPI_ is for Open MPI 4, PRTE_ for Open MPI 5,
// HYDRA_ for MPICH and I_MPI_ for Intel MPI.
func (alloc *Allocation) setMPI() {
	setenv("HYDRA_LAUNCHER HYDRA_BOOTSTRAP I_MPI_HYDRA_BOOTSTRAP", "fork")
	if !alloc.Exclusive { // disable core binding, or all workers of a host would bind to the first cores
		setDefault("OMPI_MCA_hwloc_base_binding_policy PRTE_MCA_hwloc_default_binding_policy", "none")
		setDefault("I_MPI_PIN", "off")
	}
	// Disable mpirun's support for the other schedulers, which it would contact; for Slurm it only reads
	// variables.
	if alloc.Scheduler != wire.Slurm {
		setenv("OMPI_MCA_ras OMPI_MCA_plm PRTE_MCA_ras PRTE_MCA_plm", "^tm,pbs,lsf,gridengine")
		if alloc.hostSlots() > 1 {
			setenv("OMPI_MCA_orte_default_hostfile PRTE_MCA_prte_default_hostfile", alloc.dir.file(hostsName))
		}
	}
}

// gpuVariables are the environment variables that list a process's GPUs.
var gpuVariables = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"}

// devices returns the GPUs of this process.
func (alloc *Allocation) devices() []string {
	if alloc.GPUs == 0 {
		return nil
	}
	return strings.Split(cmp.Or(os.Getenv(gpuVariables[0]), os.Getenv(gpuVariables[1])), ",")
}

func (alloc *Allocation) queue() string { return cmp.Or(alloc.Queue, alloc.Site) }

// task returns the number of this array task, or 0 if the job is not an array.
func task() int { return envInt("ZORILLA_TASK") }

func user() string {
	return cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), strconv.Itoa(os.Getuid()))
}
