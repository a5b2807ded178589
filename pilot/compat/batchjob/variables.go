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
		return isJobVariable(name) || fromTerminal && slices.Contains(s.Withheld, name)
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
func (j *Allocation) setVariables() error {
	setenv("PATH", j.dir.pathWithCommands())
	if err := j.writeHosts(); err != nil {
		return err
	}
	if j.plan == nil {
		j.setMPI()
	}
	switch j.Scheduler {
	case wire.Slurm:
		j.setSlurm()
	case wire.PBS:
		return j.setPBS()
	case wire.GridEngine:
		j.setGridEngine()
	case wire.LSF:
		j.setLSF()
	}
	return nil
}

func (j *Allocation) setSlurm() {
	setenv("SLURM_JOB_ID SLURM_JOBID", j.number())
	setenv("SLURM_JOB_NAME", j.Name)
	setenv("SLURM_JOB_USER", user())
	setenv("SLURM_JOB_UID", os.Getuid())
	setenv("SLURM_JOB_GID", os.Getgid())
	setenv("SLURM_JOB_PARTITION", j.queue())
	setNonZero("SLURM_JOB_ACCOUNT", j.Account)
	setenv("SLURM_CLUSTER_NAME", j.Site)
	setenv("SLURM_SUBMIT_DIR", j.SubmitDir)
	setenv("SLURM_SUBMIT_HOST", j.SubmitHost)
	setenv("SLURM_TMPDIR SLURM_JOBTMP", j.Temp)
	setNonZero("SLURM_RESTART_COUNT", restarts())

	nodes := j.nodes()
	setenv("SLURM_JOB_NODELIST SLURM_NODELIST", strings.Join(nodes, ","))
	setenv("SLURMD_NODENAME", nodes[0])
	setenv("SLURM_JOB_NUM_NODES SLURM_NNODES", len(nodes))
	setenv("SLURM_NODEID SLURM_PROCID SLURM_LOCALID SLURM_GTIDS", 0)
	setenv("SLURM_CPUS_ON_NODE", j.Cores)
	setenv("SLURM_JOB_CPUS_PER_NODE", countsText(slices.Repeat([]int{j.Cores}, len(nodes))))
	setenv("SLURM_TASKS_PER_NODE", countsText(blocks(cmp.Or(j.allProcesses(), len(nodes)*max(1, j.Cores/max(j.ProcessCores, 1))), len(nodes))))
	setNonZero("SLURM_NTASKS SLURM_NPROCS", j.allProcesses())
	setNonZero("SLURM_CPUS_PER_TASK", j.ProcessCores)
	if j.PerHost {
		setenv("SLURM_NTASKS_PER_NODE", j.Processes)
	}
	if j.MemoryPerCore > 0 {
		setenv("SLURM_MEM_PER_CPU", j.MemoryPerCore>>20)
	} else {
		setNonZero("SLURM_MEM_PER_NODE", j.Memory>>20)
	}
	setNonZero("SLURM_GPUS", j.GPUs*len(nodes))
	setNonZero("SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE", j.GPUs)
	setNonZero("SLURM_GPUS_PER_TASK", j.ProcessGPUs)
	setNonZero("SLURM_JOB_GPUS", strings.Join(j.devices(), ","))

	if a := j.Array; a.Count > 0 {
		setenv("SLURM_ARRAY_JOB_ID", j.arrayNumber())
		setenv("SLURM_ARRAY_TASK_MIN", a.First)
		setenv("SLURM_ARRAY_TASK_MAX", a.Last)
		setenv("SLURM_ARRAY_TASK_STEP", a.Step)
		setenv("SLURM_ARRAY_TASK_COUNT", a.Count)
	}
}

func (j *Allocation) setPBS() error {
	setenv("PBS_JOBID", fmt.Sprintf("%d.%s", j.number(), j.Site))
	setenv("PBS_JOBNAME", j.Name)
	setenv("PBS_ENVIRONMENT", "PBS_BATCH")
	setenv("PBS_QUEUE PBS_O_QUEUE", j.queue())
	setNonZero("PBS_ACCOUNT", j.Account)
	setenv("PBS_JOBDIR", j.SubmitDir)
	setenv("PBS_JOBFS", j.Temp)
	j.setOrigin("PBS_O_")

	setenv("PBS_NODEFILE", j.dir.file(hostsName))
	setenv("PBS_NUM_NODES", len(j.nodes()))
	setenv("PBS_TASKNUM", 1)
	setenv("PBS_NODENUM", 0)
	setenv("PBS_NP PBS_NCPUS", j.Cores*len(j.nodes()))
	setenv("PBS_NUM_PPN", j.Cores)
	threads := cmp.Or(j.ProcessCores, max(1, j.Cores/max(j.Processes, 1)))
	setenv("NCPUS", threads)
	// Set no default for several processes: Torque's ppn may count processes or threads.
	if j.ProcessCores > 0 || j.Processes <= 1 {
		setDefault("OMP_NUM_THREADS", threads)
	}
	if j.Array.Count > 0 {
		setenv("PBS_JOBID", fmt.Sprintf("%d[%d].%s", j.arrayNumber(), task(), j.Site))
		setenv("PBS_ARRAYID", task())
		setenv("PBS_ARRAY_ID", fmt.Sprintf("%d[].%s", j.arrayNumber(), j.Site))
	}

	var gpus strings.Builder
	for _, d := range j.devices() {
		fmt.Fprintf(&gpus, "%s-gpu%s\n", host(), d)
	}
	setenv("PBS_GPUFILE", j.dir.file(gpusName))
	return os.WriteFile(j.dir.file(gpusName), []byte(gpus.String()), 0o600)
}

func (j *Allocation) setGridEngine() {
	setenv("JOB_ID", j.schedulerNumber())
	setenv("JOB_NAME REQUEST", j.Name)
	setenv("JOB_SCRIPT", j.scriptPath())
	setenv("QUEUE", j.queue())
	setenv("HOSTNAME", host())
	setenv("ENVIRONMENT", "BATCH")
	setenv("RESTARTED", min(restarts(), 1))
	setenv("SGE_CWD_PATH", j.SubmitDir)
	j.setOrigin("SGE_O_")

	setenv("NSLOTS", j.Cores)
	setenv("NHOSTS NQUEUES", 1)
	setenv("PE_HOSTFILE", j.dir.file(slotsName))
	if a := j.Array; a.Count > 0 {
		setenv("SGE_TASK_FIRST", a.First)
		setenv("SGE_TASK_LAST", a.Last)
		setenv("SGE_TASK_STEPSIZE", a.Step)
	} else {
		setenv("SGE_TASK_ID SGE_TASK_FIRST SGE_TASK_LAST SGE_TASK_STEPSIZE", "undefined")
	}
}

func (j *Allocation) setLSF() {
	setenv("LSB_JOBID", j.schedulerNumber())
	setenv("LSB_JOBNAME", j.Name)
	setenv("LSB_JOBINDEX", task())
	setNonZero("LSB_JOBINDEX_END", j.Array.Last)
	setNonZero("LSB_JOBINDEX_STEP", j.Array.Step)
	setenv("LSB_QUEUE", j.queue())
	setenv("LSB_SUB_HOST", j.SubmitHost)
	setenv("LS_SUBCWD", j.SubmitDir)

	each, counted := j.hostLists()
	setenv("LSB_DJOB_NUMPROC LSB_MAX_NUM_PROCESSORS", cmp.Or(j.AllProcesses, j.Cores*len(counted)))
	setenv("LSB_DJOB_HOSTFILE", j.dir.file(hostsName))
	setenv("LSB_HOSTS", strings.Join(each, " "))
	setenv("LSB_MCPU_HOSTS", strings.Join(counted, " "))
}

// setOrigin sets the variables in which PBS and Grid Engine describe where a job was submitted. The paths
// refer to this host.
func (j *Allocation) setOrigin(prefix string) {
	setenv(prefix+"WORKDIR", j.SubmitDir)
	setenv(prefix+"HOST", j.SubmitHost)
	setenv(prefix+"LOGNAME", user())
	for _, name := range []string{"HOME", "PATH", "SHELL"} {
		setNonZero(prefix+name, os.Getenv(name))
	}
}

// setMPI makes mpirun start its processes on this host. OMPI_ is for Open MPI 4, PRTE_ for Open MPI 5,
// HYDRA_ for MPICH and I_MPI_ for Intel MPI.
func (j *Allocation) setMPI() {
	setenv("HYDRA_LAUNCHER HYDRA_BOOTSTRAP I_MPI_HYDRA_BOOTSTRAP", "fork")
	if !j.Exclusive { // disable core binding, or all workers of a host would bind to the first cores
		setDefault("OMPI_MCA_hwloc_base_binding_policy PRTE_MCA_hwloc_default_binding_policy", "none")
		setDefault("I_MPI_PIN", "off")
	}
	// Disable mpirun's support for the other schedulers, which it would contact; for Slurm it only reads
	// variables.
	if j.Scheduler != wire.Slurm {
		setenv("OMPI_MCA_ras OMPI_MCA_plm PRTE_MCA_ras PRTE_MCA_plm", "^tm,pbs,lsf,gridengine")
		if j.hostSlots() > 1 {
			setenv("OMPI_MCA_orte_default_hostfile PRTE_MCA_prte_default_hostfile", j.dir.file(hostsName))
		}
	}
}

// gpuVariables are the environment variables that list a process's GPUs.
var gpuVariables = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"}

// devices returns the GPUs of this process.
func (j *Allocation) devices() []string {
	if j.GPUs == 0 {
		return nil
	}
	return strings.Split(cmp.Or(os.Getenv(gpuVariables[0]), os.Getenv(gpuVariables[1])), ",")
}

func (j *Allocation) queue() string { return cmp.Or(j.Queue, j.Site) }

// task returns the number of this array task, or 0 if the job is not an array.
func task() int { return envInt("ZORILLA_TASK") }

func user() string {
	return cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), strconv.Itoa(os.Getuid()))
}
