package batchjob

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// Base returns the initial environment of a job script, before the user's own variables are added. It
// removes from env the variables of any enclosing batch job, and adds the script's defaults. If
// fromTerminal is true, env comes from the user's terminal, and the variables in s.Withheld are removed
// too. See [CommonDefaults] for the job variables that may remain.
func Base(env []string, s *wire.Script, fromTerminal bool) []string {
	inJob := SetsCommonNames(env)
	env = slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		isUsersOwn := !inJob && prefersHost(s, name)
		return (IsJobVariable(name) && !isUsersOwn) || (fromTerminal && slices.Contains(s.Withheld, name))
	})
	defaults := slices.DeleteFunc(slices.Clone(s.Defaults), func(kv string) bool { return slices.Contains(CommonDefaults(), kv) })
	return append(defaults, env...) // for duplicate names the last value wins
}

// CommonNames are the job variables whose names users also give to variables of their own.
var CommonNames = []string{"JOB_ID", "JOB_NAME", "NCPUS", "NSLOTS", "NHOSTS"}

// SetsCommonNames reports whether env belongs to a job of a scheduler that sets some of [CommonNames].
func SetsCommonNames(env []string) bool {
	return slices.ContainsFunc(env, func(kv string) bool {
		name, value, _ := strings.Cut(kv, "=")
		return value != "" && (name == "SGE_O_WORKDIR" || name == "PBS_JOBID")
	})
}

// CommonDefaults returns an empty default for each of [CommonNames]. A script with these [wire.Script.Defaults] gets the
// host's own values, and those of its scheduler only where the host has none.
func CommonDefaults() (defaults []string) {
	for _, name := range CommonNames {
		defaults = append(defaults, name+"=")
	}
	return defaults
}

// prefersHost reports whether the script has one of [CommonDefaults] for the named variable.
func prefersHost(s *wire.Script, name string) bool {
	return slices.Contains(CommonNames, name) && slices.Contains(s.Defaults, name+"=")
}

// IsJobVariable reports whether a variable is one that a scheduler sets for a job.
func IsJobVariable(name string) bool {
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
	if alloc.plan == nil {
		alloc.setMPI()
	}
	for name, value := range alloc.variables() {
		if prefersHost(&alloc.Script, name) {
			setDefault(name, value)
		} else {
			setenv(name, value)
		}
	}
	return cmp.Or(alloc.writeHosts(), alloc.writeGPUs())
}

// writeGPUs writes the file in which PBS lists a job's GPUs.
func (alloc *Allocation) writeGPUs() error {
	if alloc.Scheduler != wire.PBS {
		return nil
	}
	var gpus strings.Builder
	for _, d := range alloc.devices() {
		fmt.Fprintf(&gpus, "%s-gpu%s\n", host(), d.ID())
	}
	return alloc.dir.update(gpusName, []byte(gpus.String()))
}

// variables maps the names of environment variables to their values.
type variables map[string]string

// set sets each variable in the space-separated list names to value.
func (v variables) set(names string, value any) {
	for name := range strings.FieldsSeq(names) {
		v[name] = fmt.Sprint(value)
	}
}

// setNonZero is like set but does nothing for 0 or an empty string, which mean not requested.
func (v variables) setNonZero(names string, value any) {
	if text := fmt.Sprint(value); text != "" && text != "0" {
		v.set(names, text)
	}
}

// variables returns the variables of the script's scheduler.
func (alloc *Allocation) variables() variables {
	v := make(variables)
	switch alloc.Scheduler {
	case wire.Slurm:
		alloc.addSlurm(v)
	case wire.PBS:
		alloc.addPBS(v)
	case wire.GridEngine:
		alloc.addGridEngine(v)
	case wire.LSF:
		alloc.addLSF(v)
	}
	return v
}

func (alloc *Allocation) addSlurm(v variables) {
	v.set("SLURM_JOB_ID SLURM_JOBID", alloc.number())
	v.set("SLURM_JOB_NAME", alloc.Name)
	v.set("SLURM_JOB_USER", user())
	v.set("SLURM_JOB_UID", os.Getuid())
	v.set("SLURM_JOB_GID", os.Getgid())
	v.set("SLURM_JOB_PARTITION", alloc.queue())
	v.setNonZero("SLURM_JOB_ACCOUNT", alloc.Account)
	v.set("SLURM_CLUSTER_NAME", alloc.Site)
	v.set("SLURM_SUBMIT_DIR", alloc.SubmitDir)
	v.set("SLURM_SUBMIT_HOST", alloc.SubmitHost)
	v.set("SLURM_TMPDIR SLURM_JOBTMP", alloc.Temp)
	v.setNonZero("SLURM_RESTART_COUNT", restarts())

	nodes := alloc.nodes()
	v.set("SLURM_JOB_NODELIST SLURM_NODELIST", strings.Join(nodes, ","))
	v.set("SLURMD_NODENAME", nodes[0])
	v.set("SLURM_JOB_NUM_NODES SLURM_NNODES", len(nodes))
	v.set("SLURM_NODEID SLURM_PROCID SLURM_LOCALID SLURM_GTIDS", 0)
	v.set("SLURM_CPUS_ON_NODE", alloc.Cores)
	v.set("SLURM_JOB_CPUS_PER_NODE", countsText(slices.Repeat([]int{alloc.Cores}, len(nodes))))
	v.set("SLURM_TASKS_PER_NODE", countsText(blocks(cmp.Or(alloc.allProcesses(), len(nodes)*max(1, alloc.Cores/max(alloc.ProcessCores, 1))), len(nodes))))
	v.setNonZero("SLURM_NTASKS SLURM_NPROCS", alloc.allProcesses())
	v.setNonZero("SLURM_CPUS_PER_TASK", alloc.ProcessCores)
	if alloc.PerHost {
		v.set("SLURM_NTASKS_PER_NODE", alloc.Processes)
	}
	if alloc.MemoryPerCore > 0 {
		v.set("SLURM_MEM_PER_CPU", alloc.MemoryPerCore>>20)
	} else {
		v.setNonZero("SLURM_MEM_PER_NODE", alloc.Memory>>20)
	}
	v.setNonZero("SLURM_GPUS", alloc.GPUs*len(nodes))
	v.setNonZero("SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE", alloc.GPUs)
	v.setNonZero("SLURM_GPUS_PER_TASK", alloc.ProcessGPUs)
	if alloc.GPUs > 0 {
		v.set("SLURM_JOB_GPUS", gpu.List(alloc.devices()))
	}

	if a := alloc.Array; a.Count > 0 {
		v.set("SLURM_ARRAY_JOB_ID", alloc.arrayNumber())
		v.set("SLURM_ARRAY_TASK_MIN", a.First)
		v.set("SLURM_ARRAY_TASK_MAX", a.Last)
		v.set("SLURM_ARRAY_TASK_STEP", a.Step)
		v.set("SLURM_ARRAY_TASK_COUNT", a.Count)
	}
}

func (alloc *Allocation) addPBS(v variables) {
	v.set("PBS_JOBID", fmt.Sprintf("%d.%s", alloc.number(), alloc.Site))
	v.set("PBS_JOBNAME", alloc.Name)
	v.set("PBS_ENVIRONMENT", "PBS_BATCH")
	v.set("PBS_QUEUE PBS_O_QUEUE", alloc.queue())
	v.setNonZero("PBS_ACCOUNT", alloc.Account)
	v.set("PBS_JOBDIR", alloc.SubmitDir)
	v.set("PBS_JOBFS", alloc.Temp)
	alloc.addOrigin(v, "PBS_O_")

	v.set("PBS_NODEFILE", alloc.dir.file(hostsName))
	v.set("PBS_GPUFILE", alloc.dir.file(gpusName))
	v.set("PBS_NUM_NODES", len(alloc.nodes()))
	v.set("PBS_TASKNUM", 1)
	v.set("PBS_NODENUM", 0)
	v.set("PBS_NP PBS_NCPUS", alloc.Cores*len(alloc.nodes()))
	v.set("PBS_NUM_PPN", alloc.Cores)
	threads := cmp.Or(alloc.ProcessCores, max(1, alloc.Cores/max(alloc.Processes, 1)))
	v.set("NCPUS", threads)
	// Set no default for several processes: Torque's ppn may count processes or threads.
	if alloc.ProcessCores > 0 || alloc.Processes <= 1 {
		v.set("OMP_NUM_THREADS", cmp.Or(os.Getenv("OMP_NUM_THREADS"), strconv.Itoa(threads)))
	}
	if alloc.Array.Count > 0 {
		v.set("PBS_JOBID", fmt.Sprintf("%d[%d].%s", alloc.arrayNumber(), task(), alloc.Site))
		v.set("PBS_ARRAYID", task())
		v.set("PBS_ARRAY_ID", fmt.Sprintf("%d[].%s", alloc.arrayNumber(), alloc.Site))
	}
}

func (alloc *Allocation) addGridEngine(v variables) {
	v.set("JOB_ID", alloc.schedulerNumber())
	v.set("JOB_NAME REQUEST", alloc.Name)
	v.set("JOB_SCRIPT", alloc.scriptPath())
	v.set("QUEUE", alloc.queue())
	v.set("HOSTNAME", host())
	v.set("ENVIRONMENT", "BATCH")
	v.set("RESTARTED", min(restarts(), 1))
	v.set("SGE_CWD_PATH", alloc.SubmitDir)
	alloc.addOrigin(v, "SGE_O_")

	v.set("NSLOTS", alloc.Cores)
	v.set("NHOSTS NQUEUES", 1)
	v.set("PE_HOSTFILE", alloc.dir.file(slotsName))
	if a := alloc.Array; a.Count > 0 {
		v.set("SGE_TASK_FIRST", a.First)
		v.set("SGE_TASK_LAST", a.Last)
		v.set("SGE_TASK_STEPSIZE", a.Step)
	} else {
		v.set("SGE_TASK_ID SGE_TASK_FIRST SGE_TASK_LAST SGE_TASK_STEPSIZE", "undefined")
	}
}

func (alloc *Allocation) addLSF(v variables) {
	v.set("LSB_JOBID", alloc.schedulerNumber())
	v.set("LSB_JOBNAME", alloc.Name)
	v.set("LSB_JOBINDEX", task())
	v.setNonZero("LSB_JOBINDEX_END", alloc.Array.Last)
	v.setNonZero("LSB_JOBINDEX_STEP", alloc.Array.Step)
	v.set("LSB_QUEUE", alloc.queue())
	v.set("LSB_SUB_HOST", alloc.SubmitHost)
	v.set("LS_SUBCWD", alloc.SubmitDir)

	each, counted := alloc.hostLists()
	v.set("LSB_DJOB_NUMPROC LSB_MAX_NUM_PROCESSORS", cmp.Or(alloc.AllProcesses, alloc.Cores*len(counted)))
	v.set("LSB_DJOB_HOSTFILE", alloc.dir.file(hostsName))
	v.set("LSB_HOSTS", strings.Join(each, " "))
	v.set("LSB_MCPU_HOSTS", strings.Join(counted, " "))
}

// addOrigin adds the variables in which PBS and Grid Engine describe where a job was submitted. The paths
// refer to this host.
func (alloc *Allocation) addOrigin(v variables, prefix string) {
	v.set(prefix+"WORKDIR", alloc.SubmitDir)
	v.set(prefix+"HOST", alloc.SubmitHost)
	v.set(prefix+"LOGNAME", user())
	for _, name := range []string{"HOME", "PATH", "SHELL"} {
		v.setNonZero(prefix+name, os.Getenv(name))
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

// devices returns the GPUs of this process.
func (alloc *Allocation) devices() []gpu.Name {
	if alloc.GPUs == 0 {
		return nil
	}
	return alloc.Assigned.Selected(os.LookupEnv)
}

func (alloc *Allocation) queue() string { return cmp.Or(alloc.Queue, alloc.Site) }

// task returns the number of this array task, or 0 if the job is not an array.
func task() int { return envInt("ZORILLA_TASK") }

func user() string {
	return cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), strconv.Itoa(os.Getuid()))
}
