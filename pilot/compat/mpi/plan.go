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

	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
)

// A Plan tells the command in worker 0 where the workers are.
type Plan struct {
	Workers []Worker // host by host; worker 0 is the first
	Private bool     // the job has a network of its own
}

// A Worker is one of a plan.
type Worker struct {
	Rank   int
	Daemon int    // the worker whose daemon starts its ranks
	Name   string // by which the others reach it
	Host   string // as the host calls itself
	GPUs   []string
	MPI    Installation
}

// Files in the directory of a worker's commands.
const (
	AgentName  = "zorilla-rsh" // this binary, which must call [AgentMain] under that name
	SocketName = "socket"
	planName   = "plan.json"
	envName    = "environment"
)

// dirVariable names that directory.
const dirVariable = "ZORILLA_ONCE"

// AgentVariable names the agent, which scripts can use in place of ssh.
const AgentVariable = "ZORILLA_RSH"

// Install writes what mpirun and its agent read into a directory, with so many slots for each worker.
// It returns the variables that must be set, and those that the user may set otherwise. Program is this
// binary. OMPI_ is for Open MPI 4, PRTE_ for 5, HYDRA_ for MPICH and I_MPI_ for Intel's.
func (p *Plan) Install(dir, program string, slots []int) (fixed, defaults []string, err error) {
	agent := filepath.Join(dir, AgentName)
	text, err := json.Marshal(p)
	hosts, hostsErr := p.WriteHosts(filepath.Join(dir, "hosts"), slots)
	err = errors.Join(err, hostsErr, os.Symlink(program, agent), os.WriteFile(filepath.Join(dir, planName), text, 0o600))
	fixed = slices.Concat(hosts,
		set(dir, dirVariable),
		set(agent, AgentVariable+" HYDRA_LAUNCHER_EXEC I_MPI_HYDRA_BOOTSTRAP_EXEC"),
		// Open MPI's daemons must find an agent too, which they never call.
		set(agent+":false", "OMPI_MCA_plm_rsh_agent PRTE_MCA_plm_ssh_agent"),
		// In a scheduler's job they would ask that for hosts, and have it start their daemons.
		set("rsh", "OMPI_MCA_plm HYDRA_LAUNCHER HYDRA_BOOTSTRAP I_MPI_HYDRA_BOOTSTRAP"),
		set("ssh", "PRTE_MCA_plm"),
		set("^slurm,tm,pbs,lsf,gridengine", "OMPI_MCA_ras PRTE_MCA_ras"),
		set("user", "HYDRA_RMK"),
		set("0", "I_MPI_JOB_RESPECT_PROCESS_PLACEMENT"),
		// Only worker 0 has the agent. It stays with each daemon, so that mpirun sees a host go.
		set("1", "OMPI_MCA_plm_rsh_no_tree_spawn PRTE_MCA_plm_ssh_no_tree_spawn OMPI_MCA_orte_leave_session_attached PRTE_MCA_prte_leave_session_attached"),
		set(strconv.Itoa(max(len(p.Workers), 128)), "OMPI_MCA_plm_rsh_num_concurrent PRTE_MCA_plm_ssh_num_concurrent I_MPI_HYDRA_BRANCH_COUNT"))
	defaults = slices.Concat(
		// Other jobs on a host would bind their ranks to the same cores.
		set("none", "OMPI_MCA_hwloc_base_binding_policy PRTE_MCA_hwloc_default_binding_policy"),
		set("off", "I_MPI_PIN"),
		set("slot", "OMPI_MCA_rmaps_base_mapping_policy PRTE_MCA_rmaps_default_mapping_policy"),
		// Worker 0's PATH, HOME and TMPDIR are wrong on other hosts. See also [Options].
		set("none", "HYDRA_ENV"))
	if p.Private { // InfiniBand does not reach other sites
		defaults = append(defaults, "OMPI_MCA_pml=ob1", "OMPI_MCA_btl=^openib,ofi,uct,usnic")
	}
	return fixed, defaults, err
}

// Begin notes the environment that the command starts with, by which the agent knows its changes.
func Begin(dir string, env []string) error {
	return os.WriteFile(filepath.Join(dir, envName), []byte(strings.Join(env, "\x00")), 0o600)
}

// WriteHosts writes files of hosts for so many ranks in each of the plan's workers, and returns the
// variables that name them.
func (p *Plan) WriteHosts(path string, ranks []int) ([]string, error) {
	byDaemon, byName := make(map[int]int), make(map[string]int)
	for i, n := range ranks {
		byDaemon[p.Workers[i].Daemon] += n
	}
	for _, w := range p.Workers {
		byName[w.Name] += byDaemon[w.Rank]
	}
	var orte, prte, hydra []byte
	for _, w := range p.Workers {
		n, first := byName[w.Name]
		if n > 0 { // Open MPI 5 cannot have two daemons at one address
			prte = fmt.Appendf(prte, "%s slots=%d\n", w.Name, n)
		}
		delete(byName, w.Name)
		if !first { // only the agent has to know the name of a further daemon
			w.Name = roster.Name(w.Rank)
		}
		if n := byDaemon[w.Rank]; n > 0 {
			orte = fmt.Appendf(orte, "%s slots=%d\n", w.Name, n)
			hydra = fmt.Appendf(hydra, "%s:%d\n", w.Name, n)
		}
	}
	env := append(set(path+".hydra", "HYDRA_HOST_FILE I_MPI_HYDRA_HOST_FILE"), "OMPI_MCA_orte_default_hostfile="+path+".orte", "PRTE_MCA_prte_default_hostfile="+path+".prte")
	return env, errors.Join(os.WriteFile(path+".orte", orte, 0o600), os.WriteFile(path+".prte", prte, 0o600), os.WriteFile(path+".hydra", hydra, 0o600))
}

// Warnings says why ranks may be slower than they should.
func (p *Plan) Warnings() []string {
	for i, w := range p.Workers {
		if i > 0 && w.Daemon == w.Rank && w.Name == p.Workers[i-1].Name && strings.HasPrefix(w.MPI.Version, "Open MPI 5") {
			return []string{w.Host + " has several pilots, and Open MPI 5 uses the cores and GPUs of only one; raise the site's cores and gpus to those of a node, or give --network job"}
		}
	}
	return nil
}

// SameMPI reports whether all hosts have the version that worker 0 has.
func (p *Plan) SameMPI() bool {
	return !slices.ContainsFunc(p.Workers, func(w Worker) bool { return w.MPI.Version != p.Workers[0].MPI.Version })
}

// Load returns the plan of the command that this process is a part of.
func Load() (*Plan, error) {
	dir := os.Getenv(dirVariable)
	if dir == "" {
		return nil, errors.New("only worker 0 can start processes on other hosts")
	}
	text, err := os.ReadFile(filepath.Join(dir, planName))
	if err != nil {
		return nil, err
	}
	p := new(Plan)
	return p, json.Unmarshal(text, p)
}

// set gives a value to variables whose names stand apart by spaces.
func set(value, names string) (env []string) {
	for name := range strings.FieldsSeq(names) {
		env = append(env, name+"="+value)
	}
	return env
}
