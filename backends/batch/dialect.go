package batch

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A Dialect describes one batch scheduler to the engine. Its functions are pure and safe for concurrent
// use. Shell code is run by /bin/sh on the login host, with the scheduler's commands in PATH. Parsers
// receive the complete output of commands that succeeded. They must return an error for anything that they
// do not understand, because no conclusion may be drawn from such output.
type Dialect struct {
	Name  string // name in URL schemes, such as "slurm"
	Title string // product name, such as "Slurm"

	Tool  string   // a command that every installation has, such as "sbatch"
	Paths []string // directories to search for Tool if it is not in PATH

	// Present is shell code that succeeds if the scheduler is configured on the host, even while it is not
	// responding. Installed commands alone are not enough. If Present is empty, the scheduler is never
	// detected automatically.
	Present string

	Variables Variables // the scheduler's environment variables

	// ClusterVariable is the environment variable that directs the scheduler's commands to the cluster that the URL
	// names; see [gat.ClusterOption]. It is empty if the scheduler has only one cluster for each login host.
	ClusterVariable string

	TimeRanges bool // see [gat.Kind]

	// Support lists the resources that Submit accepts. The engine adds the title, and the fields Nodes, Inside and
	// MinWalltime, which follow from Spread or RunsOnEachNode, Inside and TimeRanges.
	Support gat.Support

	// ID reports whether id has the form of this scheduler's job IDs. Other IDs are never put on a command
	// line.
	ID func(id gat.JobID) bool

	// Limits of one submission. A MaxScript of 0 means no limit. A MaxTasks of 0 means that the scheduler
	// has no job arrays.
	MaxScript int // maximum size of a script in bytes
	MaxTasks  int // maximum number of jobs in an array

	JobName func(name string) string       // converts a name to one that the scheduler accepts
	Refuse  func(spec gat.JobSpec) error   // rejects invalid values of supported fields; nil accepts all
	Submit  func(j *Job) ([]string, error) // returns the command line, which reads the script from stdin

	// PrivateScript declares that Submit and the scheduler's commands show the script to no other user.
	// Without it the engine rejects jobs with input or files, so the dialect never receives a secret. Set it
	// only if the conformance suite passes against the real scheduler with a second user's listing.
	PrivateScript bool
	ReadableSpool bool // see [gat.Kind]

	// Unsure matches errors of the submit command after which the jobs may nevertheless be in the queue.
	// The timeout messages common to all schedulers are always treated this way.
	Unsure *lazyregexp.Regexp

	// Directives returns the script lines that follow "#!/bin/sh".
	Directives func(j *Job) []string

	// IDs extracts the IDs of the submitted jobs, in order, from the output of the submit command. It
	// ignores any text that a site's wrapper prints around them.
	IDs func(out string, j *Job) []gat.JobID

	// Env returns shell code for the job script that sets and exports the GAT_ environment variables (see
	// [gat.JobSpec]) from the scheduler's own variables. GAT_NODE is not set in single-node jobs. In a
	// multi-node job the code also runs on each node.
	Env func(j *Job) string

	// Spread returns shell code that starts a multi-node job. The shell function gat_node prints a script.
	// The code must run that script once on each node, as "gat_node | ... &", then call "gat_wait $!",
	// which forwards signals, and leave the exit status in gat_s. If it cannot reach the other nodes, it
	// must exit with status 117 before anything has run. A job's files and input may be secret, so they
	// must not appear in any argument list.
	//
	// Spread is nil if the scheduler has no multi-node jobs or if RunsOnEachNode is set.
	Spread func(j *Job) string

	// RunsOnEachNode is true if the scheduler itself runs the script on each node of a job, so that Spread is
	// not needed. Env must then set GAT_NODE.
	RunsOnEachNode bool

	// Status returns shell code that lists the user's jobs. States parses its output. A listed job in a state that
	// States does not know is alive; see [UnknownState].
	Status func(ids []gat.JobID) string
	States func(out string) (*Listing, error)

	NoJobNames bool // listings do not include job names

	// Account returns shell code that looks up jobs that are no longer listed, or whose exit status is not
	// in the listing. Accounts parses its output. If the code fails, nothing is known about the jobs.
	// Account is nil if the scheduler has no accounting.
	Account  func(ids []gat.JobID) string
	Accounts func(out string) (*Listing, error)

	// NeedsLookup reports whether a listed job must also be looked up with Account, because the listing lacks
	// the reason for its state. Nil means never. Missing exit statuses are always looked up.
	NeedsLookup func(st gat.JobStatus) bool

	// Explaining is nil if the listing's reasons are never ambiguous.
	Explaining *Explaining

	// Cancel returns the command line that cancels jobs. Gone matches the lines of its error output that
	// mean that a job has already ended or never existed.
	Cancel func(ids []gat.JobID) []string
	Gone   *lazyregexp.Regexp

	// Inside returns shell code that runs "$@" on one node of a running job. Nodes are numbered from 0.
	// Inside is nil if the scheduler does not support this.
	Inside func(id gat.JobID, node int) string

	// Growing holds the scripts with which a hub on the login host submits, lists and cancels batch jobs
	// by itself. It is nil if the dialect does not support this.
	Growing *Growing

	// Naming checks whether the queues, accounts and other resources that a user's job script names exist
	// at the site. If Naming is nil, they all count as unknown.
	Naming *Naming

	// Probe is shell code that prints a description of the scheduler, and Facts parses it. An error of
	// class Invalid from Facts means that the host runs a different scheduler.
	Probe string
	Facts func(out string) (*Facts, error)

	// ProbeTimeout is how long a submission waits for Probe. It then proceeds without facts, because a
	// scheduler that is slow to answer the probe may still accept jobs. 0 means 15 s.
	ProbeTimeout time.Duration

	// Faults classifies the errors of the scheduler's commands. The first match is used.
	Faults []Fault

	// RefusalHint returns advice for a job that was refused for a reason that no fault explains, as by a site's own
	// rules. It may be nil, or return "".
	RefusalHint func(gat.Resources) string
}

// A Job is one submission, which a [Dialect] renders as a command line and a script.
type Job struct {
	Spec  gat.JobSpec // already validated; Spec.Count is ignored
	Name  string      // job name that the scheduler accepts; never empty
	Count int         // number of jobs; more than 1 means an array
	Facts *Facts      // queues and limits of the site's scheduler; nil if the job is only displayed, not submitted

	// MayBeArray means that Count is 1, but a hub may also submit the script as an array; see [Growing].ArrayFlag.
	MayBeArray bool
}

// Facts describes the queues, nodes and limits of a site's scheduler, as found by [Dialect.Probe].
type Facts struct {
	Info gat.QueueInfo

	// Features maps each queue to the constraints that at least one of its nodes fulfils. Nil means
	// unknown.
	Features map[string][]string

	// Largest maps each queue to the size of its largest node. A value of 0 means unknown.
	Largest map[string]Node

	MaxTasks  int // maximum number of jobs in an array, if the site reports it
	MaxScript int // maximum script size in bytes, if the site reports it

	Extra any // dialect-specific data
}

// A Node is the size of a compute node.
type Node = gat.NodeSize

// queue returns the state of the named queue, or of the default queue if name is empty.
func (f *Facts) queue(name string) (gat.QueueState, bool) {
	if f == nil {
		return gat.QueueState{}, false
	}
	for _, q := range f.Info.Queues {
		isDefault := name == "" && (q.Default || len(f.Info.Queues) == 1)
		if q.Name == name || isDefault {
			return q, true
		}
	}
	return gat.QueueState{}, false
}

// UnknownState returns the status of a listed job whose state a dialect does not know. Such a job counts as alive,
// because a new version of a scheduler may add states, and one job must not make a whole listing useless.
func UnknownState(state string) gat.JobStatus {
	return gat.JobStatus{State: gat.Running, Exit: -1, Reason: fmt.Sprintf("unknown state %.40q", state)}
}

// A Listing holds the states of single jobs, and of ranges of array tasks that have the same state.
type Listing struct {
	Jobs   map[gat.JobID]gat.JobStatus
	Names  map[gat.JobID]string // job names, if the scheduler reports them
	Ranges []Range

	// Gone lists the jobs that the scheduler, when queried by Account, reported as nonexistent.
	Gone []gat.JobID
}

// A Range is a set of array tasks. Their IDs consist of Prefix and a number from First to Last in steps of Step.
type Range struct {
	Prefix            string
	First, Last, Step int
	Status            gat.JobStatus // status of every task; its ID is not set
	Name              string
}

// Add puts a job's state into the listing.
func (l *Listing) Add(st gat.JobStatus) {
	if l.Jobs == nil {
		l.Jobs = make(map[gat.JobID]gat.JobStatus)
	}
	l.Jobs[st.ID] = st
}

// AddNamed puts a job's state and name into the listing.
func (l *Listing) AddNamed(st gat.JobStatus, name string) {
	l.Add(st)
	if l.Names == nil {
		l.Names = make(map[gat.JobID]string)
	}
	l.Names[st.ID] = name
}

// named returns the jobs with the given name that have not ended, sorted by ID.
func (l *Listing) named(name string) []gat.JobStatus {
	var all []gat.JobStatus
	for id, n := range l.Names {
		if st := l.Jobs[id]; n == name && !st.State.Final() {
			all = append(all, st)
		}
	}

	for _, r := range l.Ranges {
		if r.Name != name || r.Status.State.Final() {
			continue
		}
		for n := r.First; n <= r.Last && len(all) < gat.MaxCount; n += max(r.Step, 1) {
			st := r.Status
			st.ID = gat.JobID(r.Prefix + strconv.Itoa(n))
			all = append(all, st)
		}
	}

	slices.SortFunc(all, func(a, b gat.JobStatus) int {
		if d := len(a.ID) - len(b.ID); d != 0 {
			return d // shorter IDs sort first, so that 9 comes before 10
		}
		return strings.Compare(string(a.ID), string(b.ID))
	})
	return all[:min(len(all), gat.MaxCount)]
}

// Find returns the state of a job.
func (l *Listing) Find(id gat.JobID) (gat.JobStatus, bool) {
	if st, ok := l.Jobs[id]; ok {
		return st, true
	}
	for _, r := range l.Ranges {
		n, ok := r.number(string(id))
		inRange := ok && n >= r.First && n <= r.Last
		if inRange && (n-r.First)%max(r.Step, 1) == 0 {
			st := r.Status
			st.ID = id
			return st, true
		}
	}
	return gat.JobStatus{}, false
}

func (r Range) number(id string) (int, bool) {
	text, ok := strings.CutPrefix(id, r.Prefix)
	if !ok {
		return 0, false
	}
	return Number(text)
}

// Number parses an unsigned decimal number of at most nine digits.
func Number(text string) (int, bool) {
	if text == "" || len(text) > 9 {
		return 0, false
	}
	n := 0
	for _, c := range []byte(text) {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, true
}
