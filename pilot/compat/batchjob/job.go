package batchjob

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
)

// An Allocation is a job script together with the resources of the worker that runs it. The
// successive tasks of one sweep worker use the same Allocation.
type Allocation struct {
	wire.Script

	ID        wire.JobID
	Site      string
	Queue     string // queue of the pilot's own batch job; empty if it has none
	Account   string
	Root      string // the worker's directory
	SubmitDir string // the worker's copy of the directory from which the user started the run
	Temp      string // private temporary directory; Install creates one if unset, because scripts empty it
	Memory    int64  // bytes; 0 if not requested
	GPUs      int
	Assigned  gpu.Assignment // the devices that GPUs counts; only a worker knows them

	Walltime time.Duration // wall time left when the script starts; 0 means no limit
	Resumed  bool          // the output files contain the output of an earlier attempt
	Shielded bool          // the pilot's real scheduler sends SIGUSR1 and SIGUSR2 to all processes, so the script may need to ignore them

	// WorkDir is the starting directory of a job that was submitted with zorilla's sbatch, as a path that
	// the job sees. It is empty for other jobs.
	WorkDir string

	dir  jobDir    // directory created by Install
	plan *mpi.Plan // set in worker 0 of a job on several hosts
}

// dirVariable is the environment variable that holds the job's directory for this package's commands.
const dirVariable = "ZORILLA_BATCH"

// RestartsVariable is the environment variable that counts how often a task was restarted in its
// directory; see [Allocation.Requeued].
const RestartsVariable = "ZORILLA_RESTARTS"

// Limits on the warnings about scheduler commands that zorilla refused to run for the script.
const (
	maxRefusals    = 3
	maxRefusedSize = 4 << 10 // bytes
)

// A refusal is the error of a command that a real scheduler would have carried out. A script rarely
// checks for it, and its output goes to a file, so the user gets a warning too: see [Allocation.Refusals].
type refusal struct{ error }

// Names of this binary's internal commands, which scripts do not call.
const (
	jobCommand  = "zorilla-job"
	taskCommand = "zorilla-task"
)

// Version is the Slurm version that these commands imitate. Open MPI 5 queries it from srun.
const Version = "slurm 23.02.0"

// Config is the answer to "scontrol show config".
const Config = `ClusterName             = zorilla
MaxArraySize            = 100001
MinJobAge               = 300 sec
`

// A command implements one scheduler command and returns its exit status. If it also returns an error, the
// status is at least 1.
type command func(j *Allocation, args []string) (int, error)

// IsCommand reports whether argv0 names one of this package's commands.
func IsCommand(argv0 string) bool { return commands[filepath.Base(argv0)] != nil }

// Inside reports whether this process runs inside a job script.
func Inside() bool { return os.Getenv(dirVariable) != "" }

// Main runs the command that args[0] names, and returns its exit status.
func Main(args []string) int {
	name := filepath.Base(args[0])
	j, err := load()
	status := 0
	if err == nil {
		status, err = commands[name](j, args[1:])
	}
	if _, ok := errors.AsType[refusal](err); ok {
		j.dir.recordRefusal(name + ": " + err.Error())
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		return max(status, 1)
	}
	return status
}

// load reads the description of the job in which this process runs.
func load() (*Allocation, error) {
	j := &Allocation{dir: jobDir(os.Getenv(dirVariable))}
	if j.dir == "" {
		return nil, errors.New("zorilla's version of this command works only in a job script, and the variable " + dirVariable + " is not set")
	}
	text, err := os.ReadFile(j.dir.file(jobName))
	if err != nil {
		return nil, err
	}
	if err = json.Unmarshal(text, j); err == nil && j.Hosts > 1 && envInt("ZORILLA_RANK") == 0 {
		j.plan, err = mpi.Load()
	}
	return j, err
}

// Job numbers are far above those of real schedulers: Slurm counts to 67,043,328, and the others by
// default to 9,999,999. They fit in a signed 32-bit integer, because scripts use them as seeds.
const (
	minJobNumber   = 1_100_000_000
	jobNumberRange = 1_000_000_000
)

// arrayNumber is the job number that all tasks of an array share.
func (alloc *Allocation) arrayNumber() int {
	if alloc.Submitted != nil {
		return alloc.Submitted.ArrayNumber
	}
	return minJobNumber + int(binary.BigEndian.Uint32(alloc.ID[:])%jobNumberRange)
}

// number returns the job number of this worker or task. It is the same for every attempt.
func (alloc *Allocation) number() int {
	if alloc.Submitted != nil {
		return alloc.Submitted.Number
	}
	if alloc.Hosts > 1 {
		return alloc.arrayNumber()
	}
	return alloc.arrayNumber() + envInt("ZORILLA_RANK")
}

// schedulerNumber returns the job number that the script's scheduler would report. Only Slurm gives each
// task of a job array its own.
func (alloc *Allocation) schedulerNumber() int {
	if alloc.Array.Count > 0 && alloc.Scheduler != wire.Slurm {
		return alloc.arrayNumber()
	}
	return alloc.number()
}

// restarts returns the number of starts before this one.
func restarts() int { return max(0, envInt("ZORILLA_ATTEMPT")-1) + envInt(RestartsVariable) }

func envInt(variable string) int {
	n, _ := strconv.Atoi(os.Getenv(variable))
	return n
}

// hostSlots returns how many processes mpirun starts on a node by default.
func (alloc *Allocation) hostSlots() int {
	if alloc.Scheduler == wire.GridEngine {
		return alloc.Cores
	}
	return max(alloc.Processes, 1)
}

// host returns this host's name without its domain, as schedulers report it.
func host() string {
	name, _ := os.Hostname()
	name, _, _ = strings.Cut(name, ".")
	return name
}
