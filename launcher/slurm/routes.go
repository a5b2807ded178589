package slurm

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The routes of a queue's control API. The documentation of package control lists all routes.
const (
	submitRoute control.Route[Submission, accepted]        = "POST /v1/queue/jobs"
	waitRoute   control.Route[accepted, exited]            = "POST /v1/queue/wait"
	runRoute    control.StreamRoute[Submission, exited]    = "POST /v1/queue/run"
	cancelRoute control.Route[cancelRequest, control.None] = "POST /v1/queue/cancel"
	signalRoute control.Route[signalRequest, control.None] = "POST /v1/queue/signal"
	holdRoute   control.Route[holdRequest, control.None]   = "POST /v1/queue/hold"
	flushRoute  control.Route[control.None, flushed]       = "POST /v1/queue/flush"
	hostsRoute  control.Route[control.None, []Host]        = "GET /v1/queue/hosts"
)

// requestTimeout bounds a request that does not wait for a job.
const requestTimeout = time.Minute

// A Submission is one call of sbatch or srun.
type Submission struct {
	Script jobscript.Script
	Text   string     // the content of the script
	Args   []string   // the arguments of the script
	Dir    string     // the absolute working directory of sbatch or srun
	Env    []string   // the environment of sbatch or srun
	Umask  disk.Umask // the umask of sbatch or srun

	Dependency string
	Partition  string
	Comment    string
	Hold       bool
	Begin      time.Time
}

// A Host is one pilot of the session.
type Host struct {
	Name      string
	Cores     int
	Megabytes int
	GPUs      int
}

type accepted struct {
	Number int // number of the job, or of the first task of an array
}

type exited struct {
	Exit int // the highest exit status among the tasks of the job
}

type cancelRequest struct {
	Jobs []int
}

type signalRequest struct {
	Jobs    []int
	Options []string // options for the scancel command that runs at the worker
}

type holdRequest struct {
	Jobs []int
	Hold bool // false releases the jobs
}

type flushed struct {
	Unwritten string // lines that could not be written to the job log
}
