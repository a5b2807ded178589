//go:build unix

package batchjob

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/compat/hostlist"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// A stepNode is one of the nodes that a call of srun (a job step) uses, in a job on several hosts.
type stepNode struct {
	Index     int // index among the job's nodes
	Name      string
	Processes int
	Devices   []gpu.Name
}

// distribute distributes the processes of a step over the job's nodes, in blocks. nodes, processes and perNode
// are srun's options, or 0 if not given. For hostSlots, see [Allocation.hostSlots]. It returns
// the largest number of processes on one node.
func (s *step) distribute(options map[string]string, nodes, processes, perNode, hostSlots int) (maxPerNode int, err error) {
	free, err := s.chooseNodes(options)
	if err != nil {
		return 0, err
	}
	if nodes > len(free) || len(free) == 0 {
		return 0, fmt.Errorf("the step requests %d nodes, but only %d are available to it", max(nodes, 1), len(free))
	}

	if nodes == 0 && processes > 0 && perNode > 0 {
		nodes = (processes + perNode - 1) / perNode
	}
	nodes = min(cmp.Or(nodes, len(free)), len(free))
	s.Processes = cmp.Or(processes, perNode*nodes, min(max(0, envInt("SLURM_NTASKS")), nodes*hostSlots), nodes)

	for i, n := range blocks(s.Processes, min(nodes, s.Processes)) {
		w := s.plan.Workers[free[i]]
		s.Nodes = append(s.Nodes, stepNode{free[i], w.Name, n, w.GPUs})
	}
	s.allowed = free
	return s.Nodes[0].Processes, nil
}

// chooseNodes returns the indices of the nodes that --nodelist, --exclude and --relative allow.
func (s *step) chooseNodes(options map[string]string) (free []int, err error) {
	lists := make(map[string][]string)
	for _, option := range []string{"nodelist", "exclude"} {
		if options[option] != "" {
			if lists[option], err = hostlist.ExpandList(options[option], maxHosts); err != nil {
				return nil, err
			}
		}
	}

	first, _ := strconv.Atoi(options["relative"])
	for i, w := range s.plan.Workers {
		named := func(name string) bool { return name == w.Name || strings.HasPrefix(w.Host+".", name+".") }
		isListed := lists["nodelist"] == nil || slices.ContainsFunc(lists["nodelist"], named)
		if i >= first && isListed && !slices.ContainsFunc(lists["exclude"], named) {
			free = append(free, i)
		}
	}
	return free, nil
}

// nodeOf returns the index of a process's node in the step, and the process's index on that node.
func (s *step) nodeOf(process int) (node, local int) {
	for ; process >= s.Nodes[node].Processes; node++ {
		process -= s.Nodes[node].Processes
	}
	return node, process
}

// enterNode sets the environment variables that describe a process's node, and returns the process's index
// on that node.
func (s *step) enterNode(process int) (local int) {
	node, local := s.nodeOf(process)
	var names []string
	var counts []int
	for _, n := range s.Nodes {
		names = append(names, n.Name)
		counts = append(counts, n.Processes)
	}

	setenv("SLURM_NODEID", node)
	setenv("SLURM_LOCALID", local)
	setenv("SLURMD_NODENAME", names[node])
	setenv("SLURM_STEP_NODELIST", strings.Join(names, ","))
	setenv("SLURM_STEP_NUM_NODES SLURM_NNODES", len(names))
	setenv("SLURM_TASKS_PER_NODE SLURM_STEP_TASKS_PER_NODE", countsText(counts))
	first, _, _ := strings.Cut(os.Getenv("SLURM_JOB_NODELIST"), ",")
	setenv("SLURM_LAUNCH_NODE_IPADDR SLURM_SRUN_COMM_HOST", first)

	own := s.Nodes[node].Devices
	s.Devices = own[:min(len(own), len(s.Devices))]
	return local
}

// onNode returns a command that runs argv in the worker to which the process is assigned.
func (s *step) onNode(process int, argv []string) []string {
	if s.Nodes == nil {
		return argv
	}
	node, _ := s.nodeOf(process)
	return append([]string{os.Getenv(mpi.AgentVariable), "--exec", roster.Name(s.plan.Workers[s.Nodes[node].Index].Rank)}, argv...)
}

// setHosts passes the nodes of a step to mpirun, through host files and environment variables.
func (s *step) setHosts() error {
	ranks := make([]int, len(s.plan.Workers))
	for _, n := range s.Nodes {
		ranks[n.Index] = n.Processes
	}
	env, err := s.plan.WriteHosts(s.dir.file("step-"+strconv.Itoa(s.ID)), ranks)
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		setenv(name, value)
	}
	return err
}

// reserve assigns to a step the first nodes that have the given numbers of cores and GPUs free. Each node
// has nodeCores cores in all.
func (s *step) reserve(cores, gpus, nodeCores int) error {
	if s.Nodes == nil {
		return s.dir.reserve([]int{0}, 1, cores, gpus, nodeCores, len(s.Devices), func(_, _ int, own []int) { s.Devices = pick(s.Devices, own) })
	}
	return s.dir.reserve(s.allowed, len(s.Nodes), cores, gpus, nodeCores, len(s.Devices), func(i, node int, own []int) {
		w := s.plan.Workers[node]
		s.Nodes[i] = stepNode{node, w.Name, s.Nodes[i].Processes, pick(w.GPUs, own)}
	})
}

// pick returns the devices whose indices are in which, or all devices if which is empty.
func pick(devices []gpu.Name, which []int) (own []gpu.Name) {
	for i, d := range devices {
		if len(which) == 0 || slices.Contains(which, i) {
			own = append(own, d)
		}
	}
	return own
}
