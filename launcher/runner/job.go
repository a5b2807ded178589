package runner

import (
	"io"
	"io/fs"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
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

// Options say how to run a job.
type Options struct {
	sites.Access

	Sites []*sites.Site // where; at least one
	Out   string        // output directory; empty means ./zorilla-SESSION
	State string        // state directory; empty means $XDG_STATE_HOME/zorilla or its default

	// These are for sessions that stay, see [Up].
	Name     string        // of the session; empty means that of its run
	Idle     time.Duration // for which a pilot waits for work; 0 means [DefaultIdle]
	Unlisted bool          // the job is no run of its own: ps and logs do not know it, and it has no report.json

	// Killed is the session of a sweep that is taken over; nil: the sweep had machines of its own.
	Killed *KilledSession
	// Saved is the source of a job that is taken over, if it comes from [ReadSavedJob].
	Saved *SavedJob

	// MaxCost caps what all clouds together may cost, and is the user's yes to spending that.
	// 0 means that the user is asked about the cap of each site.
	MaxCost iaas.Money

	// InPlace moves the files that come home from the output directory to where the program would
	// have put them here, at the end: see package inplace.
	InPlace bool
	// OnEnd is a command that is kept in the run's state, for the caller to run: see package onend.
	OnEnd string

	// Lease is how long workers go on when this machine is not heard; 0 means [session.DefaultLease]; a
	// site's own lease goes first. Results wait for home as [job.Stay] says.
	Lease time.Duration
	// Patience is how long everything else at a site lives when this machine is not heard, and how
	// long a site is waited for that alone is cut off. 0 means 10 minutes, or Lease if
	// that is shorter.
	Patience time.Duration

	// UploadLimit bounds the bytes per second of files and packages that this machine sends; 0 means no bound.
	UploadLimit int64

	Pilot    string   // explicit pilot binary; empty means the bundle's chain
	Version  string   // shown in reports
	Remarks  []string // said at the start
	Warnings []string // said at the start, with the first events
	Command  []string // the command line, for ps and the report

	// Poll is how often a queueing system is asked for jobs at most; 0 means what its backend
	// says, which is once a minute for all runs of the user together.
	Poll time.Duration

	// Verbose has agents log more, and brings the log of a site's hub into the run's
	// state directory when a pilot of the site is lost or the site fails.
	Verbose bool

	// Events takes every event, in order, one call at a time. It must not block for long:
	// while it does, workers that print are held back. Nil discards them.
	Events func(record.Event)

	// Unseen says that nobody looks at what the tasks of a sweep print: then it is in the
	// output directory, and no events tell of it.
	Unseen bool

	// Notes returns what the caller adds to the report. It is called after the last event;
	// it may be nil.
	Notes func() []string
}

// command is the command line as it may be written down and shared.
func (o *Options) command() []string { return record.ShortCommand(record.MaskEnv(o.Command)) }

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
