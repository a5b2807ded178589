package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

var (
	// ErrLost is wrapped by the error of an [Exit] that could not be observed, because the guard process
	// that supervised the worker died, or the supervisor was closed while the worker ran.
	ErrLost = errors.New("lost track of the worker")
	// ErrBusy is returned by Start for a slot whose worker has not ended.
	ErrBusy = errors.New("slot is busy")
	// ErrClosed is returned by a supervisor after Close.
	ErrClosed = errors.New("supervisor is closed")
	// ErrInUse is returned by Open when another live pilot, or a process that it left behind, holds the
	// directory's lock.
	ErrInUse = errors.New("directory is in use by another pilot")
	// ErrUnsafeRoot is returned by Open for a directory that another user could have prepared: one that
	// belongs to another user, is not a real directory, or is accessible to others.
	ErrUnsafeRoot = errors.New("unsafe directory")
)

// Limits of a supervisor.
const (
	MaxSlots            = 4096             // slots of one supervisor
	maxID               = 128              // bytes of a worker's ID
	maxFrame            = 8 << 20          // bytes of argv and environment together, with framing
	killTimeout         = 5 * time.Second  // timeout for killing the processes that one worker left running
	closeTimeout        = 10 * time.Second // timeout for the guard processes to exit after Close
	defaultStartTimeout = 30 * time.Second // default for Config.StartTimeout
)

// WriterTimeout is how long a successful worker's remaining processes may write its output and files; see [Spec].ResultDirs.
const WriterTimeout = 5 * time.Second

// PipedInput stands in [Exit].Unfinished for a process that was killed after it had been given all its input through a
// pipe, and while it was still working on that.
const PipedInput = "/dev/stdin"

// Config configures a [Supervisor].
type Config struct {
	// Root is the parent of this pilot's working directories. It is created with mode 0700 if it does not
	// exist, and its parent must exist. An existing Root must be a real directory that belongs to the
	// current user and has no group or other permissions.
	Root string
	// Guard is the command line that runs this program as a guard, the process that starts a slot's
	// workers and cleans up after them. The supervisor appends arguments, which the program must pass to
	// [GuardMain]. It is unused on systems without guards.
	Guard []string
	// Program is the path of the guard's executable. If it is set, Guard[0] is only the guard's name in
	// process listings.
	Program string
	// Shielded makes workers start with SIGUSR1 and SIGUSR2 ignored. A batch scheduler sends these signals
	// to every process of a job as a warning. A program that does not handle them would exit before the
	// pilot stops it, with nothing saved. Shielded needs Linux.
	Shielded bool
	// Slots is the number of slots, from 1 to [MaxSlots].
	Slots int
	// QuietSlots is the number of further slots, which are numbered after the others. They are for processes
	// that are rarely started, so they do not reduce the size of each slot's pipes.
	QuietSlots int
	// StartTimeout is the timeout for starting a worker, including its guard. Zero means 30 seconds.
	StartTimeout time.Duration
	// NewSpawner creates the supervisor's spawner. Nil means [NewSpawner].
	NewSpawner func(*Supervisor) (Spawner, error)
	// Logger receives warnings about guards that died and about failed cleanups. nil discards them.
	Logger *slog.Logger
}

func (c Config) validate() (Config, error) {
	if c.Root == "" {
		return c, errors.New("open supervisor: no root directory given")
	}
	if c.Slots < 1 || c.Slots > MaxSlots {
		return c, fmt.Errorf("open supervisor: invalid number of slots %d: must be 1 to %d", c.Slots, MaxSlots)
	}
	if hasGuards && len(c.Guard) == 0 {
		return c, errors.New("open supervisor: no guard command given")
	}

	c.StartTimeout = cmp.Or(c.StartTimeout, defaultStartTimeout)
	if c.NewSpawner == nil {
		c.NewSpawner = NewSpawner
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// Spec describes a worker to start.
type Spec struct {
	Slot int    // from 0 to Config.Slots-1
	ID   string // names the working directory; unique in the supervisor; letters, digits, '.', '_' and '-'
	// Argv is the command. Argv[0] is a path, relative to the working
	// directory if not absolute, or a bare name that is looked up in the PATH
	// of Env.
	Argv []string
	// Program is the path of the file to run, if it is already known. See [Find].
	Program string
	// Env is the complete environment, KEY=VALUE. Nothing is added.
	Env []string
	// Common lists environment variables that precede Env. If consecutive workers of a slot pass the same
	// slice, it is sent to the slot's guard process only once. The slice must not be modified.
	Common []string
	// Dir is the directory in which the process starts. It is relative to the worker's [WorkDir] and must
	// be inside it. Empty means ".".
	Dir string
	// OutsideDir is the absolute path of another directory in which the process starts. It overrides Dir.
	OutsideDir string
	// Umask is the worker's umask. Zero means that of this process.
	Umask disk.Umask
	// Limits are set in this order, on Linux. Each must be [Limit.Allowed]. They also apply to the later workers of
	// the slot.
	Limits []Limit
	// Stdin is the standard input, or /dev/null if nil. The caller still owns the file, and may close it
	// once Start has returned. A pipe is set to blocking mode.
	Stdin *os.File
	// Stdout and Stderr receive the worker's output. The worker always writes to pipes. If a
	// writer is nil, the caller reads the pipe itself, see [Process]. Otherwise all output has been
	// written when [Process.Exit] returns. A failed write closes the pipe.
	Stdout, Stderr io.Writer
	// ResultDirs are the absolute paths at which the worker sees its results. If there are any and the main process
	// succeeds, the remaining processes get [WriterTimeout] to finish, for as long as one has the worker's stdout or
	// stderr open, or writes to a file below those paths. ResultDirs has an effect only on Linux.
	ResultDirs []string
	// Memory is the limit in bytes for all processes of the worker together. 0 means no limit. A worker
	// that exceeds the limit is killed; see Exit.OverMemory. If the pilot may create control groups, the
	// kernel enforces the limit, and the worker's files on tmpfs count too.
	Memory int64
	// LowPriority lowers the priority of the worker's autogroup (see sched(7)). Where Linux uses autogroups,
	// a nice value alone has no effect on the processes of other logins. The caller sets the nice value.
	LowPriority bool
	// Unshare, if not zero, has the CLONE_NEW flags of the namespaces in which the process starts. They always include
	// a user and a mount namespace, with the capabilities to make mounts there. Program must then be an absolute path,
	// and not a script. Unshare needs Linux.
	Unshare uintptr
	// SignalPipe passes the guard's SignalPipe to the process, which must be process 1 of a PID namespace, or the parent of
	// that. It needs Linux.
	SignalPipe bool
}

// A Limit is a soft resource limit of a worker.
type Limit struct {
	Resource int // such as RLIMIT_STACK
	Soft     uint64
}

// Exit describes how a worker ended.
type Exit struct {
	// Code is the exit status, or -1 for a worker that was killed by a signal or lost.
	Code       int
	Signal     syscall.Signal // signal that killed the worker, or 0
	SignalName string         // such as "SIGKILL", or ""
	// Err is nil if the worker's exit was observed, regardless of its status. Otherwise it wraps
	// [ErrLost].
	Err error
	// Killed reports that the worker ended after Kill or Close, not by itself.
	Killed bool
	// Strays is the number of processes that the worker left running and that were then killed.
	Strays int
	// Unfinished lists some of the files below [Spec].ResultDirs that those processes had open for writing. It may also
	// have [PipedInput].
	Unfinished []string
	// Left is the number of the worker's leftover processes that could not be killed in time, because they
	// are stuck in the kernel or run as another user.
	Left int
	// User and System are the processor time of the main process and of all
	// descendants that were waited for. MaxRSS is the largest resident set of
	// any one of them, in bytes. It is 0 where unknown, which includes programs
	// that are smaller than the guard that started them.
	User, System time.Duration
	MaxRSS       int64
	// CPU is the processor time of all the worker's processes; 0 where unknown.
	CPU time.Duration
	// Memory is the highest observed memory use of all the worker's processes together, in bytes; 0 where
	// unknown. OverMemory reports that the worker exceeded its limit. The worker was then killed, unless it
	// exited by itself at that moment.
	Memory     int64
	OverMemory bool
}

// Success reports whether the worker's exit was observed and its status was 0.
func (e Exit) Success() bool { return e.Err == nil && e.Code == 0 }

func (e Exit) String() string {
	switch {
	case e.Err != nil:
		return e.Err.Error()
	case e.SignalName != "":
		return "killed by " + e.SignalName
	default:
		return fmt.Sprintf("exit status %d", e.Code)
	}
}

// Process is a worker that was started. It is safe for concurrent use.
type Process struct {
	// Stdout and Stderr are the read ends of the worker's output pipes. Each is nil if the [Spec] has a
	// writer for it. The caller must read them, or the worker will block, and must close them.
	//
	// After Done, both reach end of file once the buffered data has been read. The exceptions are a
	// nonzero Exit.Left, and a worker that passed its output to a process that is not its descendant.
	Stdout, Stderr io.ReadCloser
	// WorkDir is the worker's working directory. It remains until the caller removes it.
	WorkDir *WorkDir

	copying sync.WaitGroup // goroutines that copy output to the writers of spec

	spec Spec
	pid  int
	done chan struct{}
	once sync.Once
	exit Exit
	free func() // releases the slot; called once, before done is closed

	memory struct {
		mu          sync.Mutex
		peak, files int64 // bytes: peak use of all processes together, and the largest file-backed memory of any one process
		over        bool
		end         func() (peak int64, over bool) // returns the control group's measurements; nil without a group; called once
	}
	polledCPU atomic.Int64 // highest processor time that a poll of the processes has found, in nanoseconds

	link link // the spawner's state for this process
}

// Spec returns the description of the worker. The caller must not change it.
func (p *Process) Spec() *Spec { return &p.spec }

// PID returns the process ID of the main process.
func (p *Process) PID() int { return p.pid }

// Family returns the IDs of all the worker's processes, or nil if the main process has ended.
func (p *Process) Family() []int { return p.WorkDir.supervisor.spawner.Family(p) }

// Done returns a channel that is closed when the worker has ended and its remaining processes have been
// killed.
func (p *Process) Done() <-chan struct{} { return p.done }

// Exit waits for Done and returns how the worker ended.
func (p *Process) Exit() Exit {
	<-p.done
	p.copying.Wait()
	return p.exit
}

// Kill stops the worker. It sends SIGTERM to the worker's process group and, after grace, SIGKILL to all
// of its descendants. A grace of zero kills immediately.
//
// Kill does not wait; see Done. It may be called again to shorten the grace, and does nothing once the
// worker has ended.
func (p *Process) Kill(grace time.Duration) {
	select {
	case <-p.done:
	default:
		p.WorkDir.supervisor.spawner.Kill(p, grace)
	}
}

// Finish is how a [Spawner] reports the exit. Only the first call has an effect.
func (p *Process) Finish(e Exit) {
	p.once.Do(func() {
		e.CPU = max(e.User+e.System, time.Duration(p.polledCPU.Load()))
		p.exit = p.addMemoryUse(e)
		p.free()
		close(p.done)
	})
}

// maxInheritedMemory is an upper bound on the memory, in bytes, that a process inherits from the process that
// forked it.
const maxInheritedMemory = 64 << 20

// addMemoryUse adds the memory measurements to e. A program may exceed its limit between the last poll and its
// exit. addMemoryUse detects that from MaxRSS, the kernel's figure for the largest process, which includes
// file-backed pages.
func (p *Process) addMemoryUse(e Exit) Exit {
	m := &p.memory
	m.mu.Lock()
	defer m.mu.Unlock()

	last := e.MaxRSS - m.files
	if p.spec.Memory == 0 || !HasMemoryWatch {
		e.Memory = max(m.peak, last)
		return e
	}

	if m.end != nil {
		peak, over := m.end()
		m.peak = max(m.peak, peak)
		m.over = m.over || over
	}
	if last > p.spec.Memory && last > maxInheritedMemory && m.files < e.MaxRSS/8 {
		m.over = true
	}
	if !m.over {
		last = min(last, p.spec.Memory)
	}

	m.peak = max(m.peak, last) // include MaxRSS, because the last poll may have been a while ago
	e.Memory = m.peak
	e.OverMemory = m.over
	return e
}

// closePipes closes the output pipes of a worker that never started.
func (p *Process) closePipes() {
	for _, f := range []io.Closer{p.Stdout, p.Stderr} {
		if f != nil {
			f.Close()
		}
	}
}
