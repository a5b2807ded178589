package record

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

var (
	// ErrRunning indicates that a run's launcher is alive.
	ErrRunning = errors.New("the launcher is running")
	// ErrNotRunning indicates that a run no longer has a launcher.
	ErrNotRunning = errors.New("the launcher is not running")
	// ErrOutInUse indicates that another launcher has locked an output directory.
	ErrOutInUse = hint.Errorf(errors.New("another run is writing its results to this directory"), "choose another directory with --out DIR")
	// ErrNoRun indicates that a run does not exist.
	ErrNoRun = errors.New("no such run")
)

// Names of files in a run's state directory.
const (
	ledgerName    = "ledger.jsonl"
	eventsName    = "events.jsonl"
	ControlSocket = "control.sock" // socket on which the launcher serves the API of package control
	NodeSocket    = "node.sock"    // socket of the launcher's node, to which pilots on this machine connect
	AccessSocket  = "access.sock"  // socket through which zorilla forward and zorilla shell reach workers
	SavedPrefix   = "saved-"       // prefix of saved state and restart files, which the cleanup removes
	heartbeatName = "heartbeat"
	lockName      = "lock"
)

// State is the directory that holds the records of the user's runs. Each run has a subdirectory with its
// ledger, its events, its operations at the sites, a control socket while it runs, and a lock that its
// launcher holds.
type State struct {
	dir   string            // parent of the runs' directories
	moved map[string]Header // the present Dir and Out of runs whose projects have moved

	archived map[string]string // the output directories of the runs that [State.WithOutputs] has added
}

// WithMoved returns a State whose [State.Run] and [State.Runs] report the Dir and Out of the given runs in place of
// the recorded ones. It changes no record.
func (s *State) WithMoved(runs []RunInfo) *State {
	moved := make(map[string]Header)
	for _, r := range runs {
		moved[r.Run] = r.Header
	}
	return &State{dir: s.dir, moved: moved, archived: s.archived}
}

// WithPresentPaths applies [State.WithMoved] to a run.
func (s *State) WithPresentPaths(r RunInfo) RunInfo {
	if present, ok := s.moved[r.Run]; ok {
		r.Dir = present.Dir
		r.Out = present.Out
	}
	return r
}

// RunsDir returns the directory that holds the state directories of all runs.
func (s *State) RunsDir() string { return s.dir }

// StateDir returns the default state directory: $XDG_STATE_HOME/zorilla, or
// ~/.local/state/zorilla.
func StateDir() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "zorilla"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", hint.Errorf(fmt.Errorf("cannot find the state directory: %w", err), "set XDG_STATE_HOME to a directory of your own")
	}
	return filepath.Join(home, ".local", "state", "zorilla"), nil
}

// stateRunsName is the subdirectory of the state directory that has the records of the runs.
const stateRunsName = "runs"

// OpenState opens the state directory dir, or the default one if dir is empty. It creates the directory
// with mode 0700 if it does not exist. It returns an error if another user owns the directory or has
// access to it.
func OpenState(dir string) (*State, error) {
	if dir == "" {
		var err error
		if dir, err = StateDir(); err != nil {
			return nil, err
		}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	runs := filepath.Join(dir, stateRunsName)
	if err := os.MkdirAll(runs, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	for _, d := range []string{dir, runs} {
		if err := checkPrivate(d); err != nil {
			return nil, fmt.Errorf("state directory %w", err)
		}
	}
	return &State{dir: runs}, nil
}

// TempDir creates a private temporary directory on the file system of the runs' state directories. The
// caller must remove it.
func (s *State) TempDir() (string, error) {
	dir, err := os.MkdirTemp(s.dir, ".temp-")
	if err != nil {
		return "", fmt.Errorf("state directory: %w", err)
	}
	return dir, nil
}

// Dir is the open, locked state directory of one run. It is held by the run's launcher, or by the process
// that cleans up after the run.
type Dir struct {
	Name    string
	Path    string
	Ledger  *Ledger
	Journal *Journal

	Operations    *operations // log of the operations at the sites
	lock          *os.File
	stopHeartbeat func() // stops the heartbeat; nil if there is none
	keeper        programKeeper
}

// Precedes reports whether the run began before another run of the same state directory. It reports false if that run is
// unknown.
func (d *Dir) Precedes(run string) bool {
	other, err := ReadLedger(filepath.Join(filepath.Dir(d.Path), filepath.Base(run), ledgerName))
	return err == nil && other.Header().Time.After(d.Ledger.Header().Time)
}

// heartbeatInterval is how often a launcher writes its run's heartbeat file, to show other machines that it
// is alive.
const heartbeatInterval = 15 * time.Second

// The last heartbeat also shows for how long a killed launcher has run. A young launcher therefore adds one after each
// 1/earlyBeats of its age, but at most one a second.
const earlyBeats = 10

// startHeartbeat starts a heartbeat that lasts until d is closed. It is needed because the run's lock may be
// visible only on this machine.
func (d *Dir) startHeartbeat() {
	stop := make(chan struct{})
	over := make(chan struct{})
	beat := func() {
		os.WriteFile(filepath.Join(d.Path, heartbeatName), []byte("alive\n"), 0o600) //nolint:errcheck // the next heartbeat tries again
	}
	beat()
	go func() {
		defer close(over)
		tick := time.NewTicker(heartbeatInterval)
		defer tick.Stop()
		began := time.Now()
		early := time.NewTimer(time.Second)
		defer early.Stop()
		for {
			select {
			case <-early.C:
				beat()
				if pause := time.Since(began) / earlyBeats; pause < heartbeatInterval {
					early.Reset(max(time.Second, pause))
				}
				continue
			case <-tick.C:
			case <-stop:
				return
			}
			beat()
			disk.Sync(filepath.Join(d.Path, operationsName)) //nolint:errcheck // attach reads the hubs' addresses from this file, but works without them
		}
	}()
	d.stopHeartbeat = func() { close(stop); <-over }
}

// Create creates the state directory of a new run, locks it, and writes the header of its ledger. It also
// removes old runs; see [State.Prune]. A job leaves that to its session, or many jobs would take quadratic time.
func (s *State) Create(b Header) (*Dir, error) {
	if err := wire.SessionID(b.Run).Validate(); err != nil {
		return nil, err
	}

	if b.Time.IsZero() {
		b.Time = time.Now().UTC()
	}
	if b.PID == 0 {
		b.PID = os.Getpid()
	}
	if b.Session == "" {
		_, _ = s.Prune(RunRetention) // ignore errors: a run that could not be removed just remains listed
	}

	r, err := s.create(b)
	if err != nil {
		return nil, fmt.Errorf("create the state directory of run %s: %w", b.Run, err)
	}
	r.Ledger.newDirs = []string{r.Path, s.dir}
	r.startHeartbeat()
	return r, nil
}

// hiddenPrefix and a run's name form the name of an empty file that hides the run from other processes until
// it is locked and has a header. The directory cannot be prepared under another name, because Windows does
// not rename a directory that contains open files.
const hiddenPrefix = ".new-"

func (s *State) create(b Header) (*Dir, error) {
	path := filepath.Join(s.dir, b.Run)
	marker := filepath.Join(s.dir, hiddenPrefix+b.Run)
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return nil, err
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		return nil, errors.Join(err, os.Remove(marker))
	}

	r, err := openRun(b.Run, path)
	if err == nil {
		if err = r.Ledger.Begin(b); err == nil {
			err = os.Remove(marker)
		}
		if err != nil {
			r.Close()
		}
	}
	if err != nil {
		// Ignore errors: the one that caused the removal is the one to report.
		_ = disk.Remove(path)
		_ = os.Remove(marker)
		return nil, err
	}
	return r, nil
}

// openRun takes the lock of a run and opens its files.
func openRun(name, path string) (*Dir, error) {
	lock, err := Lock(filepath.Join(path, lockName))
	if err != nil {
		return nil, err
	}
	r := &Dir{Name: name, Path: path, lock: lock}
	if r.Ledger, err = OpenLedger(filepath.Join(path, ledgerName)); err == nil {
		r.Journal, err = OpenJournal(filepath.Join(path, eventsName))
	}
	if err == nil {
		r.Operations, err = openOperations(path)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Adopt opens and locks the named run, whose launcher has died, to clean up after it. The error matches
// [ErrRunning] if the launcher is or may be alive, and [ErrNoRun] if there is no such run.
func (s *State) Adopt(name string) (*Dir, error) {
	path, err := s.RunPath(name)
	if err != nil {
		return nil, err
	}
	if info := readRun(name, path); info.Running && info.Elsewhere() {
		return nil, fmt.Errorf("run %s: %w", name, &elsewhereError{info})
	}
	r, err := openRun(name, path)
	if err != nil {
		return nil, fmt.Errorf("run %s: %w", name, err)
	}
	return r, nil
}

// TakeOver is like [State.Adopt], but also starts the heartbeat, to show that the
// run has a launcher again.
func (s *State) TakeOver(name string) (*Dir, error) {
	r, err := s.Adopt(name)
	if err == nil {
		r.startHeartbeat()
	}
	return r, err
}

// Sibling is [State.Run] for another run in the same state directory.
func (d *Dir) Sibling(name string) (RunInfo, error) {
	s := State{dir: filepath.Dir(d.Path)}
	return s.Run(name)
}

// LastAlive returns the time of the launcher's last heartbeat, or zero if that is unknown.
func (r RunInfo) LastAlive() time.Time {
	info, err := os.Stat(filepath.Join(r.Path, heartbeatName))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Close closes the run's files and releases its lock.
func (d *Dir) Close() error {
	var errs []error
	if d.stopHeartbeat != nil {
		d.stopHeartbeat()
		d.stopHeartbeat = nil
	}
	if d.Journal != nil {
		errs = append(errs, d.Journal.Close())
	}
	if d.Ledger != nil {
		d.finishProgram()
		errs = append(errs, d.Ledger.Close())
	}
	errs = append(errs, d.Operations.close())
	if d.lock != nil {
		filelock.Release(d.lock)
		d.lock = nil
		prunePrograms(filepath.Dir(d.Path))
	}
	return errors.Join(errs...)
}

// RunPath returns the directory of a run. The error matches [ErrNoRun] if the run does not exist.
func (s *State) RunPath(name string) (string, error) {
	if s.archived[name] != "" {
		return filepath.Join(s.dir, name), nil
	}
	if err := wire.SessionID(name).Validate(); err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoRun, err)
	}
	path := filepath.Join(s.dir, name)
	_, err := os.Lstat(path)
	_, markerErr := os.Lstat(filepath.Join(s.dir, hiddenPrefix+name))
	if err != nil || markerErr == nil {
		return "", fmt.Errorf("%w: %q", ErrNoRun, name)
	}
	return path, nil
}

// RunInfo describes a run as read from its state directory, without taking its lock.
type RunInfo struct {
	Header
	Path    string // the run's state directory
	Running bool   // the run's launcher is alive, or may be alive on another machine

	// Archived is set if the state directory does not know the run, so that it was read from the record in its output
	// directory. Anybody may have written that. Path then does not exist, Out is the present path, and Dir is
	// the result of [ProjectOf].
	Archived bool

	// Until is set if the launcher runs on another machine, where only its last heartbeat is known. At
	// that time the launcher is presumed dead, and the leases of all its resources have expired.
	Until  time.Time
	Ended  bool   // the run's end was recorded
	Status Status // the run's status as of its last recorded event
	// Leftovers are the resources that the ledger does not record as removed. While the run is active,
	// these are the resources in use.
	Leftovers []Resource
	Kept      []Resource // resources retained for later runs
	Damaged   bool       // part of the ledger is unreadable, so the header and the lists may be incomplete
	Err       error      // why part of the run's state directory could not be read
}

// Elsewhere reports whether the run was started on another machine, or before this machine's last boot, so
// that a free lock does not prove that its launcher is dead.
func (r RunInfo) Elsewhere() bool { return !r.Until.IsZero() }

// StateText returns the state of the run as a short phrase for the user, such as "running" or "site failed".
func (r RunInfo) StateText() string {
	switch {
	case r.Running && r.Elsewhere():
		return "on " + r.Header.Machine
	case r.Running && r.Name != "":
		return "up"
	case r.Running:
		return string(RunRunning)
	case r.Ended:
		return r.Status.OutcomeText()
	}
	return string(RunDead)
}

// elsewhereError reports that a run may still be active on another machine.
type elsewhereError struct{ run RunInfo }

func (e *elsewhereError) Error() string {
	return fmt.Sprintf("the run was started on %s and may still be active there; if it is not, its remote resources expire by %s",
		e.run.Header.Machine, e.run.Until.Local().Format("Jan 2 15:04"))
}

func (e *elsewhereError) Is(target error) bool { return target == ErrRunning }

// heartbeatSlack is the time allowed for a heartbeat to become visible on other machines.
const heartbeatSlack = heartbeatInterval + time.Minute

// presumedAliveUntil returns the time until which a launcher is presumed alive although its lock is free. It returns
// zero if the free lock proves that the launcher is dead.
func presumedAliveUntil(b Header, path string) time.Time {
	here := thisMachine(filepath.Dir(path))
	if b.MachineID == nil || *b.MachineID == here || (b.MachineID.mayBe(here) && !isSharedFileSystem(path)) {
		return time.Time{}
	}
	info, err := os.Stat(filepath.Join(path, heartbeatName))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime().Add(time.Duration(b.Lease*float64(time.Second)) + heartbeatSlack)
}

// Run returns information about one run. The error matches [ErrNoRun] if there is no such run.
func (s *State) Run(name string) (RunInfo, error) {
	if _, err := s.RunPath(name); err != nil {
		return RunInfo{}, err
	}
	return s.read(name), nil
}

// read describes a run that exists.
func (s *State) read(name string) RunInfo {
	if s.archived[name] != "" {
		return s.readArchived(name)
	}
	return s.WithPresentPaths(readRun(name, filepath.Join(s.dir, name)))
}

// Names returns the names of all runs. It reads none of their files.
func (s *State) Names() ([]string, error) {
	names, err := s.knownNames()
	return append(names, slices.Sorted(maps.Keys(s.archived))...), err
}

// knownNames returns the names of the runs in the state directory.
func (s *State) knownNames() ([]string, error) {
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}

	var names []string
	hidden := make(map[string]bool)
	for _, d := range list { // the markers sort before the runs
		if name, ok := strings.CutPrefix(d.Name(), hiddenPrefix); ok {
			hidden[name] = true
		}
		if d.IsDir() && !hidden[d.Name()] && wire.SessionID(d.Name()).Validate() == nil {
			names = append(names, d.Name())
		}
	}
	return names, nil
}

// Runs returns information about all runs, oldest first.
func (s *State) Runs() ([]RunInfo, error) {
	names, err := s.Names()
	if err != nil {
		return nil, err
	}
	var runs []RunInfo
	for _, name := range names {
		runs = append(runs, s.read(name))
	}
	SortRuns(runs)
	return runs, nil
}

func readRun(name, path string) RunInfo {
	// Check the lock first, so that a run that ends during the read is reported as running, not as dead.
	held, lockErr := filelock.Held(filepath.Join(path, lockName))
	info := RunInfo{Path: path, Running: held}

	l, ledgerErr := ReadLedger(filepath.Join(path, ledgerName))
	if e, ok := errors.AsType[*formatError](ledgerErr); ok {
		info.Header = Header{Time: e.Header.Time, Dir: e.Header.Dir, Out: e.Header.Out, Version: e.Header.Version, Build: e.Header.Build}
	} else if !errors.Is(ledgerErr, os.ErrNotExist) {
		info.Damaged = ledgerErr != nil
		info.Header = l.Header()
		for _, m := range l.All() {
			if m.Leftover() {
				info.Leftovers = append(info.Leftovers, m)
			} else if m.Details.Keep && !m.Removed && m.Kind != KindOut {
				info.Kept = append(info.Kept, m)
			}
		}
	}

	t, size, eventsErr := readTally(filepath.Join(path, eventsName))
	if !held && eventsErr == nil {
		renewTally(filepath.Join(path, eventsName), t, size)
	}
	info.Status = t.Status()
	info.Ended = info.Status.Outcome != ""
	info.Header.Run = name

	if until := presumedAliveUntil(info.Header, path); !held && !info.Ended && time.Now().Before(until) {
		info.Running = true
		info.Until = until
	}
	info.Err = errors.Join(lockErr, ledgerErr, eventsErr)
	return info
}

// Forget removes the state directory of a run that is not running, even if some of its remote resources
// may still exist.
func (s *State) Forget(name string) error {
	r, err := s.Adopt(name)
	if err != nil {
		return err
	}

	// The run stays locked while it is removed, except on Windows, which cannot remove open files.
	if runtime.GOOS == "windows" {
		r.Close()
	} else {
		defer r.Close()
	}
	if err := disk.Remove(r.Path); err != nil {
		return fmt.Errorf("remove the state of run %s: %w", name, err)
	}
	return nil
}
