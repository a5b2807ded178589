package gat

import (
	"context"
	"io"
	"io/fs"
	"net"
	"net/url"
	"time"
)

// Backend is the adapter for one kind of middleware.
//
// Implementations are stateless values, safe for concurrent use.
type Backend interface {
	// Schemes lists the URL schemes served, such as "ssh".
	Schemes() []string

	// Check validates a URL without any I/O. It returns an error for an unknown option, a missing host or
	// a bad port, for example. The message includes the fix.
	Check(u *url.URL) error

	// Open logs in. It returns within the context's deadline. It authenticates only once, and all later
	// operations share that login. Errors are classified (see [Class]).
	Open(ctx context.Context, t Target) (Login, error)
}

// Target specifies where and how to log in.
type Target struct {
	Site string   // the site's name, for prompts and messages
	URL  *url.URL // the URL as written in the sites file

	// Dial opens network connections. Nil means a plain [net.Dialer].
	Dial DialFunc

	// Ask prompts the user for a secret or a decision. If it is nil, a login that needs an answer fails
	// with class Denied.
	Ask Asker

	// Prompted, if not nil, is called when a login cannot be repeated without the user, because it uses a
	// password or a code, or needs confirmation on another device. The context is that of the call that
	// logs in. Such a login is not renewed automatically if it breaks.
	//
	// Prompted is not called for a passphrase or a decision that is cached for the next login.
	Prompted func(ctx context.Context)

	// Pause runs wait, a function that blocks on other logins: on the answer to another login's prompt, or
	// on a turn at the same server. As with a prompt, the time does not count towards the login timeout,
	// and the login releases its slot in the [Semaphore] meanwhile. If Pause is nil, the backend calls
	// wait directly.
	Pause func(ctx context.Context, wait func())

	// Home is the directory that holds the user's .ssh; empty means the
	// user's home directory.
	Home string

	// PollEvery is the minimum interval between two commands that list the jobs of a scheduler. 0
	// means the backend's default; see [Paced].
	PollEvery time.Duration

	// Polls caches the scheduler's job listings, so that several logins can share them. If it is nil, each
	// login has its own cache.
	Polls Polls

	// Observe, if not nil, is called for each command that the backend runs on its own, with Op set to
	// [OpCommand]. The backend need not fill in Site and URL.
	Observe func(Operation)

	// Shells, if not nil, records the jobs through which the login runs commands.
	Shells ShellLedger
}

// DialFunc opens a network connection as [net.Dialer.DialContext] does.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// An Asker prompts the user and returns the answer. It asks one question at a time, and includes the
// site's name in the prompt. If secret is set, the answer is not echoed. It fails at once if there is no
// terminal. The prompt is cancelled when ctx ends.
type Asker func(ctx context.Context, site, question string, secret bool) (string, error)

// Login is one open login to a site. All methods are safe for concurrent use.
//
// A Login may implement the optional abilities [Runner], [Files], [Forwarder], [Inward] and [Described]. A
// login to a scheduler may also implement [Headed], [Describer], [Finder], [Insider] and [Paced].
type Login interface {
	Jobs

	// Done returns a channel that is closed when the login is closed or its connection breaks. Err then
	// returns the cause, or nil after Close.
	Done() <-chan struct{}
	Err() error

	// Close ends the login. Jobs that were submitted through it continue to run.
	Close() error
}

// Jobs starts and monitors jobs, which are commands that outlive the login.
type Jobs interface {
	// Submit starts spec.Count jobs and returns their identifiers, in order. If only some jobs could be
	// started, it returns their identifiers together with an error. Identifiers remain valid for later
	// logins to the same site.
	Submit(ctx context.Context, spec JobSpec) ([]JobID, error)

	// Status returns the status of the given jobs, in the same order. A job that the middleware has no
	// record of is reported as [Unknown], without an error.
	Status(ctx context.Context, ids ...JobID) ([]JobStatus, error)

	// Cancel ends the given jobs and all their processes. Cancelling a finished or unknown job is not an
	// error. Cancel returns when the request is accepted; use Status to learn when a job has ended.
	Cancel(ctx context.Context, ids ...JobID) error
}

// JobID identifies a job at its site. It is printable ASCII without white space, at most 256 bytes long.
// The backend defines its format.
type JobID string

// JobSpec describes a job. The fields are data: a backend never lets a shell interpret them.
//
// A job in a scheduler gets these environment variables. A variable is unset if the scheduler does
// not provide its value.
//   - GAT_JOB: exactly the job's JobID.
//   - GAT_JOB_NUMBER: the number that Slurm gives the job itself, even if it is a task of an array.
//   - GAT_CORES: the number of cores granted on this node.
//   - GAT_MEMORY: the granted memory in bytes.
//   - GAT_GPUS: the granted devices, separated by commas as in CUDA_VISIBLE_DEVICES.
//   - GAT_LEFT: the seconds of wall time that remain at the start.
//   - GAT_CLOCK: "real" if the wall time also advances while the job is suspended.
//   - GAT_NODE: the index of this node, from 0 to n-1 in a job of n nodes.
//   - GAT_NOTIFY: "all" if the scheduler sends SIGUSR1 and SIGUSR2 as warnings to every process of the
//     job, and "continue" if it sends SIGCONT to every process before it sends SIGTERM to any.
//
// The command receives the signals that the scheduler sends before it ends a job.
type JobSpec struct {
	Name  string   // job name for the middleware's listings; [A-Za-z0-9._-], may be empty
	Argv  []string // the command; Argv[0] must be absolute unless there are Files
	Env   []string // K=V entries, added to the site's environment
	Dir   string   // working directory; empty means the site's choice
	Count int      // number of jobs; 0 means 1

	// Stdin is the job's standard input, at most 64 KiB. It may hold a secret, and never appears in an
	// argument list, environment or log. At a site without a shell, Stdin and Files are embedded in the
	// job description. A site with [Kind] PublicScripts rejects both with class Invalid.
	Stdin []byte

	// Stderr is the absolute path of the file that receives the job's standard output and standard error.
	// If it is empty, both are discarded.
	Stderr string

	// Files are sent with the job, for sites whose nodes share no file system with the login host. If
	// there are any, the job runs in a private directory of mode 0700 on its node, which is removed when
	// the command ends. Argv may then refer to the files as "./name", and Dir must be empty. Backends that
	// cannot send files reject them with class Invalid.
	Files []JobFile

	// Resources is the request to a scheduler. A [Site] refuses the fields that its backend does not accept.
	Resources Resources
}

// JobStatus is the status of a job as the middleware reports it.
type JobStatus struct {
	ID     JobID
	State  State
	Exit   int    // exit status, for Done and Failed; -1 when not known
	Reason string // the middleware's explanation; may be empty

	// Suspended is set for a running job whose processes the middleware has stopped for a while.
	Suspended bool

	// Assumed is set for a job that counts as queued only because its submission has succeeded. The middleware has not
	// been asked about it since, and may be holding it.
	Assumed bool

	// AtJobLimit is set for a queued job that waits because the user already runs as many jobs as the site allows.
	AtJobLimit bool

	// Start is the middleware's estimate of when a queued job will start, or zero if there is none.
	Start time.Time

	// Exceeded is the limit for which the middleware has killed a failed job, if that is known.
	Exceeded Limit

	// Eviction says why the middleware has ended or requeued a job through no fault of the job, if it has.
	Eviction Eviction

	// Key is the site setting that the user would have to change, if a job is held because of the size of its request.
	// See [Error].Key. For a queued job, "walltime" means that it waits for a limit on the time of all running jobs together.
	Key string

	// Hint tells the user what to do about a job that is held for another cause than its size. It may be empty.
	Hint string
}

// An Eviction is a reason for which the middleware takes a running job's nodes away. The zero value means none.
type Eviction uint8

// The evictions.
const (
	Preempted Eviction = iota + 1
	NodeFailed
	Requeued // the job waits again, and the middleware does not say why
)

// A Limit is a resource that the middleware limits for each job. The zero value means none.
type Limit uint8

// The limits.
const (
	MemoryLimit Limit = iota + 1
	TimeLimit
)

// Runner is the ability to run a command with access to its standard streams.
type Runner interface {
	// Run starts a command. The process's output contains only the command's own output, without any text
	// from login shells or their startup files. The process is closed when ctx ends.
	Run(ctx context.Context, c Command) (Process, error)
}

// Command describes a process for [Runner]. The fields reach the process unchanged, without shell
// interpretation. NUL bytes are rejected.
type Command struct {
	Argv []string
	Env  []string // K=V entries, added to the site's environment
	Dir  string

	// Input is the absolute path of a file on the login host, which replaces Stdin as the command's input.
	// Only an [Insider] accepts it, because its commands run on another host.
	Input string
}

// Process is a command that runs at a site.
type Process interface {
	Stdin() io.WriteCloser
	Stdout() io.Reader
	Stderr() io.Reader

	// Wait waits until the command has ended and its output has been read or discarded, and returns the
	// exit status. The status is 128+n if signal n ended the command. If the login broke first, Wait
	// returns -1 and an error.
	Wait() (int, error)

	// Close closes the command's input and output, and kills the command if the middleware supports that.
	Close() error
}

// Forwarder is the ability to connect to a socket on the site's login host without running a command
// there.
type Forwarder interface {
	// Forward connects to a socket of the host: network is "unix" with an
	// absolute path, or "tcp" with host:port as that host resolves it. If the
	// host forbids it the error matches [ErrForwarding].
	Forward(ctx context.Context, network, address string) (net.Conn, error)
}

// Files is the ability to move files. Paths are absolute.
type Files interface {
	// Put writes a file atomically, under a temporary name that is then renamed.
	Put(ctx context.Context, path string, mode fs.FileMode, r io.Reader) error

	// Get copies at most limit bytes of a file to w. A negative limit means the whole file.
	Get(ctx context.Context, path string, w io.Writer, limit int64) error

	// Remove removes files. A missing file is not an error.
	Remove(ctx context.Context, paths ...string) error
}

// Inward is the ability to log in to hosts that are reachable only from the site's login host.
type Inward interface {
	// Inner logs in to host ("name" or "user@name:port") with the same
	// credentials. The connection is made by dial, or, when dial is nil, by
	// this login's host itself. If that host forbids it the error matches
	// [ErrForwarding].
	Inner(ctx context.Context, host string, dial DialFunc) (Login, error)
}
