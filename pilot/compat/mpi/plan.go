package mpi

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Plan describes the locations of the workers to the command in worker 0.
type Plan struct {
	Workers []Worker // grouped by host; worker 0 is first
	Private bool     // the job has a network of its own
}

// A Worker is one worker in a [Plan].
type Worker struct {
	Rank   int
	Daemon int    // rank of the worker whose MPI daemon starts this worker's MPI processes
	Name   string // name or address at which other workers reach it
	Host   string // the host's own name
	GPUs   []gpu.Name
	MPI    Installation
}

// Names of the files in the directory that [Plan.Install] fills for mpirun and zorilla-rsh.
const (
	AgentName   = "zorilla-rsh" // this binary, which must call [AgentMain] under that name
	SocketName  = "socket"
	addressName = "address"
	planName    = "plan.json"
	envName     = "environment"
)

// dirVariable is the environment variable that holds the directory with zorilla-rsh and its files; see
// [Plan.Install].
const dirVariable = "ZORILLA_ONCE"

// AgentVariable is the environment variable with the path of zorilla-rsh, which scripts can use in place
// of ssh.
const AgentVariable = "ZORILLA_RSH"

// Install writes the files that mpirun and zorilla-rsh read into dir. program is the path of this binary,
// and slots has the number of slots of each worker. Install returns the environment variables that must be
// set (fixed), and those that the user may override (defaults). OMPI_ is for Open MPI 4, PRTE_ for Open
// MPI 5, HYDRA_ for MPICH and I_MPI_ for Intel MPI.
func (p *Plan) Install(dir, program string, slots []int) (fixed, defaults []string, err error) {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()

	agent := filepath.Join(dir, AgentName)
	text, err := json.Marshal(p)
	hosts, hostsErr := p.WriteHosts(filepath.Join(dir, "hosts"), slots)
	err = errors.Join(err, hostsErr, root.Symlink(program, AgentName), disk.ReplaceFile(root, planName, text, 0o600))

	fixed = slices.Concat(hosts,
		set(dir, dirVariable),
		set(agent, AgentVariable+" HYDRA_LAUNCHER_EXEC I_MPI_HYDRA_BOOTSTRAP_EXEC"),
		// Give Open MPI "false" as a fallback remote shell. Its daemons must find one, although they never
		// call it.
		set(agent+":false", "OMPI_MCA_plm_rsh_agent PRTE_MCA_plm_ssh_agent"),
		// Inside a batch job, MPI would otherwise ask the scheduler for hosts and use it to start the
		// daemons.
		set("rsh", "OMPI_MCA_plm HYDRA_LAUNCHER HYDRA_BOOTSTRAP I_MPI_HYDRA_BOOTSTRAP"),
		set("ssh", "PRTE_MCA_plm"),
		set("^slurm,tm,pbs,lsf,gridengine", "OMPI_MCA_ras PRTE_MCA_ras"),
		set("user", "HYDRA_RMK"),
		set("0", "I_MPI_JOB_RESPECT_PROCESS_PLACEMENT"),
		// Start all MPI daemons directly from worker 0, the only worker that has zorilla-rsh. It remains
		// attached to each daemon, so that mpirun notices a lost host.
		set("1", "OMPI_MCA_plm_rsh_no_tree_spawn PRTE_MCA_plm_ssh_no_tree_spawn OMPI_MCA_orte_leave_session_attached PRTE_MCA_prte_leave_session_attached"),
		set(strconv.Itoa(max(len(p.Workers), 128)), "OMPI_MCA_plm_rsh_num_concurrent PRTE_MCA_plm_ssh_num_concurrent I_MPI_HYDRA_BRANCH_COUNT"))

	defaults = slices.Concat(
		// Disable core binding, because other jobs on a host would bind their ranks to the same cores.
		set("none", "OMPI_MCA_hwloc_base_binding_policy PRTE_MCA_hwloc_default_binding_policy"),
		set("off", "I_MPI_PIN"),
		set("slot", "OMPI_MCA_rmaps_base_mapping_policy PRTE_MCA_rmaps_default_mapping_policy"),
		// Do not forward worker 0's environment: its PATH, HOME and TMPDIR are wrong on other hosts. See
		// also [Options].
		set("none", "HYDRA_ENV"))

	if p.Private { // disable InfiniBand, which does not reach other sites
		defaults = append(defaults, "OMPI_MCA_pml=ob1", "OMPI_MCA_btl=^openib,ofi,uct,usnic")
	}
	return fixed, defaults, err
}

// Begin records the command's initial environment, so that zorilla-rsh can compute later changes to it.
func Begin(dir string, env []string) error {
	return disk.WriteSmallFile(dir, envName, []byte(strings.Join(env, "\x00")))
}

// WriteHosts writes host files for each MPI implementation, and returns the environment variables that
// point to them. ranks has the number of MPI ranks in each worker of the plan.
func (p *Plan) WriteHosts(path string, ranks []int) ([]string, error) {
	byDaemon := make(map[int]int)
	byName := make(map[string]int)
	for i, n := range ranks {
		byDaemon[p.Workers[i].Daemon] += n
	}
	for _, w := range p.Workers {
		byName[w.Name] += byDaemon[w.Rank]
	}

	var orte, prte, hydra []byte
	for _, w := range p.Workers {
		n, first := byName[w.Name]
		if n > 0 { // list each address once: Open MPI 5 cannot have two daemons at one address
			prte = fmt.Appendf(prte, "%s slots=%d\n", w.Name, n)
		}
		delete(byName, w.Name)
		if !first { // give an additional daemon on a host its worker's name, which only zorilla-rsh has to resolve
			w.Name = roster.Name(w.Rank)
		}
		if n := byDaemon[w.Rank]; n > 0 {
			orte = fmt.Appendf(orte, "%s slots=%d\n", w.Name, n)
			hydra = fmt.Appendf(hydra, "%s:%d\n", w.Name, n)
		}
	}

	env := append(set(path+".hydra", "HYDRA_HOST_FILE I_MPI_HYDRA_HOST_FILE"), "OMPI_MCA_orte_default_hostfile="+path+".orte", "PRTE_MCA_prte_default_hostfile="+path+".prte")
	dir, name := filepath.Split(path)
	return env, errors.Join(
		disk.WriteSmallFile(dir, name+".orte", orte),
		disk.WriteSmallFile(dir, name+".prte", prte),
		disk.WriteSmallFile(dir, name+".hydra", hydra))
}

// Warnings returns warnings about a placement that makes the ranks slower than necessary.
func (p *Plan) Warnings() []string {
	for i, w := range p.Workers {
		secondPilotOnHost := i > 0 && w.Daemon == w.Rank && w.Name == p.Workers[i-1].Name
		if secondPilotOnHost && strings.HasPrefix(w.MPI.Version, "Open MPI 5") {
			text := w.Host + " has several pilots, but Open MPI 5 uses the cores and GPUs of only one"
			return []string{hint.Add(text, "request whole nodes with --set cores=N and --set gpus=N, or add --network job")}
		}
	}
	return nil
}

// SameMPI reports whether all hosts have the same MPI version as worker 0.
func (p *Plan) SameMPI() bool {
	return !slices.ContainsFunc(p.Workers, func(w Worker) bool { return w.MPI.Version != p.Workers[0].MPI.Version })
}

// Load returns the plan of the command in which this process runs.
func Load() (*Plan, error) {
	dir := os.Getenv(dirVariable)
	if dir == "" {
		return nil, errors.New("only worker 0 can start processes on other hosts")
	}
	text, err := os.ReadFile(filepath.Join(dir, planName)) //nolint:forbidigo // runs inside the job
	if err != nil {
		return nil, err
	}
	p := new(Plan)
	return p, json.Unmarshal(text, p)
}

// set returns NAME=value for each name in the space-separated list names.
func set(value, names string) (env []string) {
	for name := range strings.FieldsSeq(names) {
		env = append(env, name+"="+value)
	}
	return env
}
