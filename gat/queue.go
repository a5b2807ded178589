package gat

import (
	"cmp"
	"context"
	"io/fs"
	"math"
	"net/url"
	"slices"
	"time"
)

// Limits of JobSpec.Files.
const (
	MaxJobFiles    = 8
	MaxJobFileSize = 16 << 20 // total size in bytes
)

// JobFile is a file that is sent with a job to the job's node.
type JobFile struct {
	Name string      // a plain file name: letters, digits, '.', '_' and '-', beginning with a letter
	Mode fs.FileMode // permission bits; group and others get none
	Data []byte
}

// Shape specifies how several jobs or nodes are requested from a scheduler.
type Shape int

// The ways to request several jobs or nodes from a scheduler.
const (
	// Array submits JobSpec.Count jobs as one job array, if the middleware supports arrays. Each array
	// task is a separate job.
	Array Shape = iota

	// Single submits JobSpec.Count jobs individually.
	Single

	// Multi is JobSpec.Count jobs of Resources.Nodes nodes each: the command runs
	// once on every node.
	Multi
)

func (s Shape) String() string {
	switch s {
	case Array:
		return "array"
	case Single:
		return "single"
	case Multi:
		return "multi"
	}
	return "invalid"
}

// ParseShape is the inverse of [Shape.String], and reports whether text is valid. An empty text means
// [Array].
func ParseShape(text string) (Shape, bool) {
	for s := Array; s <= Multi; s++ {
		if text == s.String() {
			return s, true
		}
	}
	return Array, text == ""
}

// Resources is the request to a scheduler for each job. A zero field selects the queue's default.
// Each backend lists the fields that it accepts in its [Support].
type Resources struct {
	Shape    Shape
	Nodes    int           // nodes of a Multi job; 0 means 1
	Cores    int           // cores per node
	GPUs     int           // GPUs per node
	Memory   int64         // bytes per node
	Disk     int64         // bytes of scratch space per node; ignored by schedulers that do not allocate disk space
	Walltime time.Duration // rounded up to the scheduler's unit

	// MinWalltime, if not 0, allows a scheduler with [Kind].TimeRanges to grant less than Walltime, but at least this
	// time. Other schedulers ignore it.
	MinWalltime time.Duration

	Queue      string // queue, partition or pool
	Account    string // account or project that is charged
	Constraint string // required node property, in the scheduler's syntax
	Image      string // container image, at a site of kind Containers
	Exclusive  bool   // request whole nodes
	Inside     bool   // commands will be run in the job: see [Insider]

	// Native holds extra flags for the scheduler's submit command, which follow all other flags. Each
	// entry is split into words as by sh, without any expansion.
	Native []string

	// Warning is how long before the end of the wall time the command receives a signal (SIGUSR1 or the
	// scheduler's equivalent), if the scheduler supports that.
	Warning time.Duration
}

// Headed is the ability of a login to a scheduler to return the underlying login to its host.
type Headed interface {
	// Head returns the login over which the scheduler's commands run. Its jobs run on the login host
	// and bypass the queue. It ends with the login that returned it, and must not be closed separately.
	Head() Login
}

// Describer is the ability to describe a scheduler.
type Describer interface {
	Describe(ctx context.Context) (QueueInfo, error)
}

// QueueInfo describes a scheduler as the user of the login sees it.
type QueueInfo struct {
	Scheduler string // such as "Slurm"
	Version   string // version as the scheduler reports it; may be empty
	Queues    []QueueState

	AccountNeeded bool     // jobs without an account are refused
	Accounts      []string // accounts that the user may charge, if known
	Nodes         []string // host names of compute nodes, at most 16
	GPUModels     []string // the scheduler's names for the models of all its GPUs, if known; "" stands for unnamed ones
	Notes         []string // further information for the user, one sentence each
}

// QueueState is one queue, partition or pool. Numbers that are not known are 0.
type QueueState struct {
	Name        string
	Default     bool
	MaxWalltime time.Duration // 0 means no limit or unknown
	Nodes       int           // nodes that are not down
	FreeSlots   int           // cores that are idle now
	Slots       int           // total cores
	NodeCores   int           // cores of its largest node
	State       string        // state as the scheduler reports it
	Usable      bool          // the queue appears to accept and start this user's jobs
	Why         string        // the reason if Usable is false

	NodeMemory int64 // bytes of memory of its largest node
	NodeGPUs   int   // the most GPUs that one of its nodes has

	// Sizes lists the different sizes of its nodes, if they are known. The node with the most cores need not have the
	// most memory.
	Sizes []NodeSize

	// General means that the queue is known to take ordinary jobs on the same terms as the default queue:
	// it has no access list, minimum size, preemption or price of its own.
	General bool

	// WholeNodes means that the queue is known to give each job whole nodes, whatever the job requests.
	WholeNodes bool

	// DefaultWalltime is the time limit of a job that requests none, if that is less than MaxWalltime.
	DefaultWalltime time.Duration

	// MaxRunning is the number of jobs that the user may run at a time. MaxSubmitted also counts the waiting ones.
	MaxRunning, MaxSubmitted int

	// MaxRunningTime limits the sum of cores times wall time over the running jobs of the user's group. 0 means that no limit
	// is known.
	MaxRunningTime time.Duration

	// Free lists the unused cores and memory of each node that could start a job now, if the scheduler describes single
	// nodes. It is empty, but not nil, if all are full. It has at most [MaxFreeNodes] entries, for the nodes with the most
	// free cores.
	Free []NodeSize
}

// MaxFreeNodes limits the length of [QueueState].Free.
const MaxFreeNodes = 256

// A NodeSize holds the amounts of cores, GPUs and memory of a compute node.
type NodeSize struct {
	Cores  int
	GPUs   int
	Memory int64 // bytes; 0 means unknown
}

// maxNodeSizes limits the sizes of one queue.
const maxNodeSizes = 10_000

// AddSize records that the queue has a node of the given size.
func (q *QueueState) AddSize(n NodeSize) {
	q.NodeCores = max(q.NodeCores, n.Cores)
	q.NodeMemory = max(q.NodeMemory, n.Memory)
	q.NodeGPUs = max(q.NodeGPUs, n.GPUs)
	if len(q.Sizes) < maxNodeSizes && !slices.Contains(q.Sizes, n) {
		q.Sizes = append(q.Sizes, n)
	}
}

// SizesFor returns the sizes of the nodes that may have the cores, memory and GPUs of r together. If the queue's sizes
// are unknown, it assumes that one node has the most of each.
func (q *QueueState) SizesFor(r Resources) []NodeSize {
	sizes := slices.Clone(q.Sizes)
	if len(sizes) == 0 {
		sizes = []NodeSize{{Cores: q.NodeCores, GPUs: q.NodeGPUs, Memory: q.NodeMemory}}
	}

	knowsGPUs := slices.ContainsFunc(sizes, func(n NodeSize) bool { return n.GPUs > 0 })
	return slices.DeleteFunc(sizes, func(n NodeSize) bool {
		return (n.Cores > 0 && r.Cores > n.Cores) ||
			(n.Memory > 0 && r.Memory > n.Memory) ||
			(knowsGPUs && r.GPUs > n.GPUs)
	})
}

// Fitting returns the usable queues whose known limits allow a job, the queue with the shortest time limit
// first.
func (info *QueueInfo) Fitting(r Resources) []QueueState {
	var list []QueueState
	for _, q := range info.Queues {
		exceeds := (q.MaxWalltime > 0 && r.Walltime > q.MaxWalltime) ||
			(q.Nodes > 0 && r.Nodes > q.Nodes) ||
			len(q.SizesFor(r)) == 0
		if q.Usable && !exceeds {
			list = append(list, q)
		}
	}

	limit := func(q QueueState) time.Duration { return cmp.Or(q.MaxWalltime, math.MaxInt64) }
	slices.SortStableFunc(list, func(a, b QueueState) int { return cmp.Compare(limit(a), limit(b)) })
	return list
}

// Insider is the ability to run a command inside a running job.
type Insider interface {
	// Inside uses the scheduler to run a command on a node of a running job, within the job's allocation.
	// Nodes are numbered from 0, and the numbering is stable while the job runs. The [Process] behaves
	// like that of a [Runner].
	//
	// Some systems support this only for jobs that were submitted with Resources.Inside, and run one
	// command at a time in each job.
	Inside(ctx context.Context, id JobID, node int, c Command) (Process, error)
}

// Finder is the ability to find jobs by the name they were submitted with.
type Finder interface {
	// Find returns at most MaxCount of the user's unfinished jobs whose JobSpec.Name is name. Each array
	// task is a separate job. Find may use the shared listing (see [Polls]) if that is not older than
	// since. Otherwise it waits until the poll interval allows a new listing.
	Find(ctx context.Context, name string, since time.Time) ([]JobStatus, error)
}

// Renderer is the ability of a [Backend] to show what it would submit.
type Renderer interface {
	// Render returns the script and commands for spec, without any I/O. It assumes a current version of
	// the scheduler. Callers use the function [Render], which first checks the job's resources.
	Render(u *url.URL, spec JobSpec) (Rendering, error)
}

// Rendering shows the user the commands that a backend would run at the site.
type Rendering struct {
	Script                 string   // standard input of the submit command, with bulk data shortened
	Submit, Status, Cancel []string // command lines
}

// Paced is the ability of a [Login] to report its minimum poll interval. The interval applies if
// SiteConfig.PollEvery is not set. It is read again after each poll, and when a watch begins.
type Paced interface {
	PollEvery() time.Duration
}

// Polls lets many logins, of one program or of several, share the answers of
// one query. It is safe for concurrent use.
type Polls interface {
	// Poll returns the answer to the query that key identifies, and the time of that query. If no cached
	// answer is younger than every, it calls ask and caches the result. Only one of several concurrent
	// callers calls ask.
	//
	// An error is not cached as an answer, but the rate limit still applies: Poll may return the same
	// error again until every has passed.
	Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error)
}
