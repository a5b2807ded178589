package runner

import (
	"io"
	"io/fs"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Job is what the user wants run. It is plain data, which encoding/gob takes to a session in
// another process.
type Job struct {
	Dir string // that relative paths of the job and its options count from; empty: the current one

	App  string   // path of the application, or with Runtime "command" the name of a program that the sites have
	Args []string // its arguments
	Name string   // what people call it; empty means App

	// Sweep is the tasks that the workers run, one after another; nil: each runs the program
	// once. App and Args have the places where a task's values go.
	Sweep  *tasks.Sweep
	Record SweepRecord // how it was typed, for who does its rest
	Again  string      // the run of whose sweep this one does the rest, in the same output directory
	Same   bool        // with the files that this run had, in place of those that are here now
	// Resume takes over that run, whose launcher was killed, in place of starting another: see package resume.
	// When the context of [Run] ends, the sites go on.
	Resume bool

	Workers int // wanted number of workers, at least 1; of a sweep: 0 means as many as there are slots
	Min     int // workers without which nothing starts; 0 means Workers

	// Network is host or job; empty means host if all workers are at one site, else job.
	Network wire.Network

	// Script is set when the program is a job script. What it asks for is in the fields here, as far
	// as they can say it.
	Script *jobscript.Script

	// Project is what of this machine's files goes along; nil: App and Inputs alone.
	Project *project.Project

	Inputs  []Input  // files and directories to stage in, beside the application
	Outputs []string // globs of files to bring home from each worker; none means all that it made or changed
	Stdin   string   // file given to every worker as standard input; empty means none
	Env     []string // K=V
	Unsent  []string // K=V of the user's terminal that are not in Env; a warning names those that the program reads

	// Umask is the umask of the command that asks for the job. Workers run with it, and it limits the
	// modes of all results. Zero means that of this process.
	Umask disk.Umask

	ReversePorts []uint16   // ports of this machine that workers find at their localhost
	Once         *wire.Once // set: only worker 0 runs the program, which starts processes in the others

	Live       []string // globs of files that come home while they are written
	Checkpoint []string // globs of files that a program saves its state in, and starts with again

	// Mend is the path here of a script whose copy for the workers is mended:
	// it has no line ends of Windows there, and no byte order mark. Empty means none.
	Mend string

	// StdinFrom is read where Stdin is empty: a pipe to its end, a regular file from its
	// position, which does not move. It stays the caller's.
	StdinFrom File

	// Channel is the path of a Unix socket here, to which each worker's standard input is connected
	// instead: see package channel.
	Channel string

	Cores  int   // cores per worker; 0 means one slot
	Memory int64 // bytes per worker; 0 means the slot's share
	GPUs   int   // GPUs per worker
	Disk   int64 // bytes of scratch per worker

	Walltime time.Duration // a worker is stopped after this time, from its own start; 0 means never

	// GangWait is how long pilots that are there are held for a job that still
	// lacks some of Min; then their slots are let go until more are there. 0 means
	// [job.DefaultGangWait].
	GangWait time.Duration

	Packages *packages.Packages // that the program needs; nil: none but what sites have
	// PackagesFrom is what Packages were found by. A launcher that takes over finds them again.
	PackagesFrom PackageQuery

	Runtime string   // "auto", or a runtime's name
	JVMOpts []string // options for the java command

	OnFailure job.Policy // what to do about lost workers; empty means to replace them
	Retries   int        // how often a program that failed by itself is started again
}

// A File is an open [os.File].
type File interface {
	fs.File
	io.Seeker
	io.ReaderAt
	Fd() uintptr
}

// Input is a file or directory to stage in.
type Input struct {
	Src string // path on this machine
	Dst string // path in the worker's directory; empty means the base name of Src

	ReadOnly bool // all workers of a host read one copy; needs a Dst

	// An input that is not on this machine has one of these, and a Dst.
	Site   string // Src is a path on the host of this site; such an input is always shared
	SHA256 string // Src is a URL, of content with this digest
}

// Options are the settings of one job that do not concern its workers.
type Options struct {
	Out      string // output directory; empty means ./zorilla-RUN
	Unlisted bool   // the job is no run of its own: ps and logs do not know it, and it has no report.json

	// Saved is the source of a job that is taken over, if it comes from [ReadSavedJob].
	Saved *SavedJob

	// InPlace moves the result files from the output directory to where the program would have put
	// them on this machine, at the end. See package inplace.
	InPlace bool
	// OnEnd is a command that is saved in the run's state, for the caller to run with [RunOnEnd].
	OnEnd string

	Version  string   // of the submitting program; a session in the background refuses other versions
	Remarks  []string // reported at the start
	Warnings []string // reported at the start
	Command  []string // the command line, for ps and the report; in [Run], nil means that of the Config

	// Events receives every event of the job, in order, one call at a time. While it blocks,
	// workers that print are held back. It may be nil.
	Events func(record.Event)

	// Unseen suppresses the events with the output of a sweep's tasks. The output is still written
	// to the output directory.
	Unseen bool

	// Notes returns the caller's additions to the report. It is called after the last event.
	// It may be nil.
	Notes func() []string
}

// wanted is what the job wants of its sites.
func (job *Job) wanted() sites.Wanted {
	return sites.Wanted{Workers: job.Workers, Min: job.Min, Cores: job.Cores, Memory: job.Memory, Disk: job.Disk, GPUs: job.GPUs, Walltime: job.Walltime, Exclusive: job.exclusive(), Whole: job.Once != nil}
}

// size is what queues are asked for on the job's behalf.
func (job *Job) size() sites.Needs {
	return sites.Needs{Workers: job.Workers, Elastic: job.Sweep != nil, MPI: job.Once != nil && job.Script == nil, Cores: job.Cores, GPUs: job.GPUs, Memory: job.Memory, Script: job.Script}
}

// exclusive reports whether each worker is to have a host for itself.
func (job *Job) exclusive() bool { return job.Script != nil && job.Script.Exclusive }

// submitted reports whether the job was given to our own sbatch.
func (job *Job) submitted() bool { return job.Script != nil && job.Script.Submitted != nil }
