//go:build unix

package batchjob

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// srunOptions lists the options of srun(1) that are implemented, followed by those that are ignored. An
// ignored option needs to be listed only if it takes a value or has a short name.
const srunOptions = `ntasks|n= ntasks-per-node|tasks-per-node= nodes|N= cpus-per-task|c= gpus-per-task= gpus|G= gpus-per-node= gres=
	exclusive exact overlap overcommit|O label|l output|o= error|e= input|i= open-mode= chdir|D= export= mpi= kill-on-bad-exit|K
	multi-prog container= container-image= container-mounts= container-name= container-workdir=
	version|V nodelist|w= exclude|x= relative|r=

	account|A= accel-bind= extra-node-info|B= begin|b= constraint|C= comment= cores-per-socket= cpu-bind|cpu_bind= cpu-freq= cpus-per-gpu=
	dependency|d= distribution|m= gpu-bind= gpu-freq= gres-flags= hint= job-name|J= jobid= licenses|L= mail-type= mail-user=
	mem= mem-bind|mem_bind= mem-per-cpu= mem-per-gpu= mincpus= network= ntasks-per-core= ntasks-per-gpu= ntasks-per-socket=
	partition|p= profile= qos|q= reservation= signal= sockets-per-node= threads-per-core= time|t= tmp= wait|W= core-spec|S=
	unbuffered|u verbose|v quiet|Q oversubscribe|s no-kill|k preserve-env|E disable-status|X pty`

// A step places and starts the processes of one srun. Each process receives it in stepVariable.
type step struct {
	ID        int
	Processes int
	Cores     int        // cores per process; 0 if not specified
	GPUs      int        // GPUs per process; 0 if the processes share all
	Devices   []gpu.Name // GPUs of the whole step
	Label     bool       // prefix each output line with its process number
	MPI       bool       // mpirun starts the processes
	Nodes     []stepNode // nil if the job has one host

	Stdin, Stdout, Stderr string // file name patterns

	// The following fields are not passed on.
	dir      jobDir
	plan     *mpi.Plan                                      // nil if the job has one host, and outside worker 0
	assigned gpu.Assignment                                 // of the worker in which this process runs
	fileName func(pattern, step string, process int) string // see [Allocation.fileName]
	allowed  []int                                          // indices of the nodes that the step may use
}

const stepVariable = "ZORILLA_STEP"

// srun starts a program once, or once for each process that the script has asked for.
func (alloc *Allocation) srun(args []string) (int, error) {
	table := getopt.New(srunOptions)
	options := make(map[string]string)
	for len(args) > 0 && getopt.IsOption(args[0]) {
		o, rest, err := table.Next(args)
		if err != nil {
			return 1, err
		}
		options[o.Name] = cmp.Or(o.Value, "yes")
		args = rest
	}
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}

	for _, name := range []string{"multi-prog", "container"} {
		if options[name] != "" {
			return 1, refusal{fmt.Errorf("zorilla does not support --%s", name)}
		}
	}
	for _, name := range []string{"container-image", "container-mounts", "container-name", "container-workdir"} {
		if options[name] != "" {
			err := fmt.Errorf("zorilla does not support --%s for one step, because all steps of a job run in the same image", name)
			return 1, refusal{hint.Errorf(err, "move the --container options from srun to #SBATCH lines")}
		}
	}

	switch {
	case options["version"] != "":
		fmt.Println(Version)
		return 0, nil
	case len(args) == 0:
		return 1, errors.New("missing the program to run")
	}

	s, err := alloc.newStep(options)
	if err == nil {
		err = s.prepare(options)
	}
	if err != nil {
		return 1, err
	}
	if _, err := findProgram(args[0]); err != nil {
		return 2, err
	}

	// Any program may use MPI, so use mpirun if it exists. Do not call it again if this srun runs inside a
	// step.
	mpirun, err := exec.LookPath("mpirun")
	wantsMPI := s.Processes > 1 && options["mpi"] != "none"
	s.MPI = err == nil && wantsMPI && os.Getenv(stepVariable) == ""
	if s.MPI && s.Nodes != nil && !alloc.plan.SameMPI() {
		fmt.Fprintln(os.Stderr, "srun: the nodes have different MPI versions, so this step runs as with --mpi=none")
		s.MPI = false
	}
	if s.MPI && !canUseTCP() {
		fmt.Fprintln(os.Stderr, hint.Add("srun: MPI needs sockets, which this sandbox forbids, so this step runs as with --mpi=none", "to use MPI, add --allow-network"))
		s.MPI = false
	}

	if s.Nodes != nil { // register srun itself for signals, which it forwards to all nodes
		if err := cmp.Or(alloc.dir.registerTask(), s.setHosts()); err != nil {
			return 1, err
		}
	}

	text, err := json.Marshal(s)
	if err != nil {
		return 1, err
	}
	setenv(stepVariable, string(text))

	switch {
	case s.Processes == 1 && s.Nodes == nil:
		return s.execTask(0, args)
	case s.MPI:
		return 1, s.execMPI(mpirun, args)
	}
	return s.startTasks(args, options["kill-on-bad-exit"] != "" && options["kill-on-bad-exit"] != "0")
}

// newStep derives the number of processes and their resources from srun's options.
func (alloc *Allocation) newStep(options map[string]string) (s *step, err error) {
	number := func(name string) int {
		if options[name] == "" {
			return 0
		}
		// Take the count from gpu:a100:2, and the lower bound from 1-4.
		text, _, _ := strings.Cut(options[name][strings.LastIndex(options[name], ":")+1:], "-")
		n, bad := strconv.ParseUint(text, 10, 16)
		if bad != nil {
			err = fmt.Errorf("--%s %s: the value must be a number", name, options[name])
		}
		return int(n)
	}

	s = &step{
		ID:        os.Getpid(),
		Label:     options["label"] != "",
		Stdin:     options["input"],
		Stdout:    options["output"],
		Stderr:    options["error"],
		Processes: cmp.Or(number("ntasks"), number("ntasks-per-node"), max(0, envInt("SLURM_NTASKS")), alloc.Processes, 1),
		Cores:     cmp.Or(number("cpus-per-task"), max(0, envInt("SRUN_CPUS_PER_TASK"))),
		GPUs:      cmp.Or(number("gpus-per-task"), alloc.ProcessGPUs),
		Devices:   alloc.devices(),
		dir:       alloc.dir,
		plan:      alloc.plan,
		assigned:  alloc.Assigned,
		fileName:  alloc.fileName,
	}

	// These are the processes and GPUs on one node.
	nodeProcesses := s.Processes
	stepGPUs := number("gpus")
	if alloc.plan != nil {
		maxPerNode, bad := s.distribute(options, number("nodes"), number("ntasks"), number("ntasks-per-node"), alloc.hostSlots())
		if bad != nil {
			return nil, bad
		}
		nodeProcesses = maxPerNode
		stepGPUs = (stepGPUs + len(s.Nodes) - 1) / len(s.Nodes)
		s.Devices = s.Nodes[0].Devices
	}

	if s.Cores == 0 && nodeProcesses*alloc.ProcessCores <= alloc.Cores {
		s.Cores = alloc.ProcessCores
	}

	cores := nodeProcesses * max(s.Cores, 1)
	gpus := max(nodeProcesses*s.GPUs, stepGPUs, number("gpus-per-node"))
	if gres := options["gres"]; strings.HasPrefix(gres, "gpu:") && !strings.Contains(gres, ",") {
		gpus = max(gpus, number("gres"))
	}

	switch hosts := number("nodes"); {
	case err != nil:
		return nil, err
	case hosts > 1 && alloc.plan == nil:
		return nil, fmt.Errorf("the step requests %d nodes, but the job has only one", hosts)
	case cores > alloc.Cores && options["overcommit"] == "":
		return nil, hint.Errorf(fmt.Errorf("the step requests %d cores, but the job has only %d", cores, alloc.Cores),
			"request more cores in the script's directives, or add --overcommit")
	case gpus > len(s.Devices):
		return nil, fmt.Errorf("the step requests %d GPUs, but the job has only %d", gpus, len(s.Devices))
	}

	wantsOwnCores := options["exclusive"] != "" || options["exact"] != ""
	mayShare := options["overlap"] != "" || options["overcommit"] != "" || os.Getenv(stepVariable) != ""
	if wantsOwnCores && !mayShare {
		err = s.reserve(cores, gpus, alloc.Cores)
	} else if gpus > 0 {
		s.Devices = s.Devices[:gpus]
	}
	return s, err
}

// prepare does the setup that all processes of a step share: it exports variables, changes the
// directory and truncates the output files.
func (s *step) prepare(options map[string]string) error {
	for kv := range strings.SplitSeq(options["export"], ",") {
		if name, value, ok := strings.Cut(kv, "="); ok {
			setenv(name, value)
		}
	}
	if dir := options["chdir"]; dir != "" {
		if err := os.Chdir(dir); err != nil {
			return err
		}
	}

	if options["open-mode"] == "append" {
		return nil
	}
	for _, pattern := range []string{s.Stdout, s.Stderr} {
		for process := 0; pattern != "" && process < s.Processes; process++ {
			f, err := s.openForTask(pattern, process, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
			if err != nil {
				return err
			}
			f.Close()
		}
	}
	return nil
}

// canUseTCP reports whether this process may listen on a TCP port. A sandbox without namespaces forbids that.
func canUseTCP() bool {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err == nil {
		listener.Close()
	}
	return !errors.Is(err, os.ErrPermission)
}

// execMPI replaces this process by mpirun.
func (s *step) execMPI(mpirun string, argv []string) error {
	// Let mpirun oversubscribe, because srun has already checked that the processes fit. Like srun, allow
	// running as root.
	setDefault("OMPI_MCA_rmaps_base_oversubscribe OMPI_ALLOW_RUN_AS_ROOT OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", 1)
	setDefault("PRTE_MCA_rmaps_default_mapping_policy", "slot:oversubscribe")
	setDefault("OMPI_MCA_hwloc_base_binding_policy PRTE_MCA_hwloc_default_binding_policy", "none")

	args := []string{"mpirun", "-np", strconv.Itoa(s.Processes)}
	if s.Nodes != nil {
		args = slices.Insert(args, 1, mpi.Options(mpirun)...)
	}
	// Pass the bare name as argv[0]. Given its absolute path, Open MPI's mpirun would put its own
	// directory first on the PATH.
	return syscall.Exec(mpirun, append(args, s.taskArgs(argv)...), os.Environ())
}

// startTasks starts the processes of a step and returns their highest exit status.
func (s *step) startTasks(argv []string, killOnFailure bool) (int, error) {
	argv = s.taskArgs(argv)
	var cmds []*exec.Cmd
	for process := range s.Processes {
		argv := s.onNode(process, argv)
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "SLURM_PROCID="+strconv.Itoa(process))
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if process == 0 {
			cmd.Stdin = os.Stdin
		}
		cmds = append(cmds, cmd)
	}
	return supervise(cmds, killOnFailure)
}

// supervise runs commands concurrently, forwards signals to them, and returns their highest exit status.
// If killOnFailure is set, the first failure kills the other commands and its status is returned.
func supervise(cmds []*exec.Cmd, killOnFailure bool) (status int, err error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGXCPU)

	send := func(s os.Signal) {
		for _, cmd := range cmds {
			if cmd.Process != nil {
				cmd.Process.Signal(s) //nolint:errcheck // the process may have exited
			}
		}
	}

	ended := make(chan int, len(cmds))
	for _, cmd := range cmds {
		if err := cmd.Start(); err != nil {
			send(syscall.SIGKILL)
			return 1, err
		}
		go func() { ended <- waitFor(cmd) }()
	}

	for left := len(cmds); left > 0; {
		select {
		case s := <-signals:
			send(s)
		case one := <-ended:
			left--
			if !killOnFailure {
				status = max(status, one)
			} else if status == 0 && one != 0 {
				status = one
				send(syscall.SIGKILL)
			}
		}
	}
	return status, nil
}
