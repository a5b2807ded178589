package record

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

var (
	// ErrRunning matches errors that say that a run's launcher is alive.
	ErrRunning = errors.New("its launcher is running")
	// ErrNotRunning matches errors that say that a run has no launcher any more.
	ErrNotRunning = errors.New("its launcher is not running")
	// ErrOutInUse matches errors that say that a launcher holds an output directory.
	ErrOutInUse = errors.New("another run brings its results there; give another --out")
	// ErrNoRun matches errors that say that no such run is known.
	ErrNoRun = errors.New("no such run")
)

// Names in a run's directory.
const (
	ledgerName    = "ledger.jsonl"
	eventsName    = "events.jsonl"
	ControlSocket = "control.sock" // for package control
	NodeSocket    = "node.sock"    // of this machine's node
	AccessSocket  = "access.sock"  // for forward and shell
	SavedPrefix   = "saved-"       // begins directories with what workers had changed that were told to stop
	lockName      = "lock"
)

// KeepRuns is how long the state of a run that ended and left nothing behind is
// kept.
const KeepRuns = 30 * 24 * time.Hour

// State is the directory that holds what is known of the user's runs, one
// directory for each: its ledger, its events, what was done at its sites, a control
// socket while it runs, and a lock that its launcher holds.
type State struct {
	dir string // of all runs
}

// StateDir returns the default state directory: $XDG_STATE_HOME/zorilla, or
// ~/.local/state/zorilla.
func StateDir() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "zorilla"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("no state directory: %w; set XDG_STATE_HOME", err)
	}
	return filepath.Join(home, ".local", "state", "zorilla"), nil
}

// OpenState opens the state directory dir, or the default one if dir is empty.
// It is made, with mode 0700, if it does not exist; one that others own or may enter is
// refused.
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
	runs := filepath.Join(dir, "runs")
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

// Dir is the state of one run, held by its launcher or by whoever cleans up
// after it.
type Dir struct {
	Name    string
	Path    string
	Ledger  *Ledger
	Journal *Journal

	Operations *operations // what was done at the sites
	lock       *os.File
	beat       func() // ends the signs of life; nil without any
}

// beatEvery is how often a launcher gives a sign of life that other machines see.
const beatEvery = 15 * time.Second

// live gives signs of life until the run's state is closed: it writes to the lock's file, since the
// lock itself may be seen on this machine only.
func (r *Dir) live() {
	stop, over := make(chan struct{}), make(chan struct{})
	lock := r.lock
	go func() {
		defer close(over)
		tick := time.NewTicker(beatEvery)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-stop:
				return
			}
			if _, err := lock.WriteAt([]byte("alive\n"), 0); err == nil {
				_ = lock.Sync() // the next heartbeat tries again
			}
			disk.Sync(filepath.Join(r.Path, operationsName)) //nolint:errcheck // attach finds the addresses of hubs in it, and can do without
		}
	}()
	r.beat = func() { close(stop); <-over }
}

// Create makes the state of a new run, takes its lock and writes the head of
// its ledger. It forgets old runs on the way, see [State.Prune].
func (s *State) Create(b Begun) (*Dir, error) {
	if err := wire.SessionID(b.Run).Validate(); err != nil {
		return nil, err
	}
	if b.Time.IsZero() {
		b.Time = time.Now().UTC()
	}
	if b.PID == 0 {
		b.PID = os.Getpid()
	}
	_, _ = s.Prune(KeepRuns) // what stays for a reason or an error is shown by Runs
	path := filepath.Join(s.dir, b.Run)
	// Nobody sees the run before its lock is held.
	hidden := filepath.Join(s.dir, ".new-"+b.Run)
	if err := os.Mkdir(hidden, 0o700); err != nil {
		return nil, fmt.Errorf("state of run %s: %w", b.Run, err)
	}
	r, err := openRun(b.Run, hidden)
	if err == nil {
		if err = r.Ledger.Begin(b); err == nil {
			err = os.Rename(hidden, path)
		}
		if err != nil {
			r.Close()
		}
	}
	if err != nil {
		_ = disk.Remove(hidden) // best effort: the first error is reported
		return nil, fmt.Errorf("state of run %s: %w", b.Run, err)
	}
	r.Path, r.Ledger.newDirs = path, []string{path, s.dir}
	r.Operations.file.path = filepath.Join(path, operationsName)
	r.live()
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

// Adopt takes over the run with the given name from a launcher that is dead,
// to clean up after it. The error matches [ErrRunning] when it is not, or may not be, and
// [ErrNoRun] when there is no such run.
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

// TakeOver is Adopt for the run's next launcher.
func (s *State) TakeOver(name string) (*Dir, error) {
	r, err := s.Adopt(name)
	if err == nil {
		r.live()
	}
	return r, err
}

// lastAlive returns when the run's launcher gave its last sign of life; zero when that is not known.
func (r RunInfo) lastAlive() time.Time {
	info, err := os.Stat(filepath.Join(r.Path, lockName))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Close ends the use of the run's state and gives up its lock.
func (r *Dir) Close() error {
	var errs []error
	if r.beat != nil {
		r.beat()
		r.beat = nil
	}
	if r.Journal != nil {
		errs = append(errs, r.Journal.Close())
	}
	if r.Ledger != nil {
		errs = append(errs, r.Ledger.Close())
	}
	errs = append(errs, r.Operations.close())
	if r.lock != nil {
		errs = append(errs, r.lock.Close())
		r.lock = nil
	}
	return errors.Join(errs...)
}

// RunPath returns the directory of a run. The error matches [ErrNoRun] if the run does not exist.
func (s *State) RunPath(name string) (string, error) {
	if err := wire.SessionID(name).Validate(); err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoRun, err)
	}
	path := filepath.Join(s.dir, name)
	if _, err := os.Lstat(path); err != nil {
		return "", fmt.Errorf("%w: %q", ErrNoRun, name)
	}
	return path, nil
}

// RunInfo is what is known of a run from outside.
type RunInfo struct {
	Begun
	Path    string // its state directory
	Running bool   // its launcher is alive, or may be

	// Until is set when the launcher runs on another machine, from which nothing is known here but
	// its last sign of life: it is taken for dead then, and all that it made has ended by itself.
	Until  time.Time
	Ended  bool   // its end was recorded
	Status Status // as of its last recorded event
	// Leftovers are what the ledger does not know to be gone. While the run
	// is running that is what it uses.
	Leftovers []Made
	Kept      []Made // what stays for later runs
	Err       error  // why part of it could not be read
}

// Elsewhere reports whether the run was started on another machine, or before this one's last
// start, so that nothing here proves the death of its launcher.
func (r RunInfo) Elsewhere() bool { return !r.Until.IsZero() }

// elsewhereError says that a run may go on, on another machine.
type elsewhereError struct{ run RunInfo }

func (e *elsewhereError) Error() string {
	return fmt.Sprintf("it was started on %s, and may go on there; if not, all that it made elsewhere has ended by itself at %s",
		e.run.Begun.Machine, e.run.Until.Local().Format("15:04"))
}

func (e *elsewhereError) Is(target error) bool { return target == ErrRunning }

// beatSlack is for a sign of life to be seen on other machines.
const beatSlack = beatEvery + time.Minute

// mayLive returns until when a launcher is taken for alive whose lock is free: zero when that
// proves its death. The lock's file has its last sign of life.
func mayLive(b Begun, path string) time.Time {
	here := OnThisMachine()
	if b.On == nil || *b.On == here || b.On.MayBe(here) && !networked(path) {
		return time.Time{}
	}
	info, err := os.Stat(filepath.Join(path, lockName))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime().Add(time.Duration(b.Lease*float64(time.Second)) + beatSlack)
}

// Run returns what is known of one run. The error matches [ErrNoRun] when
// there is no such run.
func (s *State) Run(name string) (RunInfo, error) {
	path, err := s.RunPath(name)
	if err != nil {
		return RunInfo{}, err
	}
	return readRun(name, path), nil
}

// Runs returns what is known of all runs, oldest first.
func (s *State) Runs() ([]RunInfo, error) {
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}
	var runs []RunInfo
	for _, d := range list {
		if !d.IsDir() || wire.SessionID(d.Name()).Validate() != nil {
			continue
		}
		runs = append(runs, readRun(d.Name(), filepath.Join(s.dir, d.Name())))
	}
	slices.SortStableFunc(runs, func(a, b RunInfo) int {
		return cmp.Or(a.Begun.Time.Compare(b.Begun.Time), strings.Compare(a.Begun.Run, b.Begun.Run))
	})
	return runs, nil
}

func readRun(name, path string) RunInfo {
	// The lock first: a run that ends while we read is then seen as running,
	// not as dead.
	held, lockErr := filelock.Held(filepath.Join(path, lockName))
	info := RunInfo{Path: path, Running: held}
	l, ledgerErr := ReadLedger(filepath.Join(path, ledgerName))
	if ledgerErr == nil {
		info.Begun = l.Begun()
		for _, m := range l.All() {
			if m.Leftover() {
				info.Leftovers = append(info.Leftovers, m)
			} else if m.What.Keep && !m.Removed {
				info.Kept = append(info.Kept, m)
			}
		}
	}
	var t Tally
	_, eventsErr := readEvents(filepath.Join(path, eventsName), t.Add)
	info.Status = t.Status()
	info.Ended = info.Status.Outcome != ""
	info.Begun.Run = name
	if until := mayLive(info.Begun, path); !held && !info.Ended && time.Now().Before(until) {
		info.Running, info.Until = true, until
	}
	info.Err = errors.Join(lockErr, ledgerErr, eventsErr)
	return info
}

// Prune forgets runs that ended longer than age ago and left nothing behind,
// and returns how many. Only what has not been touched for that long is looked
// at, so that it is cheap.
func (s *State) Prune(age time.Duration) (int, error) {
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, fmt.Errorf("list runs: %w", err)
	}
	var errs []error
	n := 0
	for _, d := range list {
		name := d.Name()
		info, err := d.Info()
		if err != nil || time.Since(info.ModTime()) < age || wire.SessionID(name).Validate() != nil {
			continue
		}
		r := readRun(name, filepath.Join(s.dir, name))
		if r.Running || r.Err != nil || len(r.Leftovers) > 0 {
			continue
		}
		if err := s.Forget(name); err != nil {
			errs = append(errs, err)
			continue
		}
		n++
	}
	return n, errors.Join(errs...)
}

// Forget removes the state of a run that is not running, whatever its ledger
// says.
func (s *State) Forget(name string) error {
	r, err := s.Adopt(name)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := disk.Remove(r.Path); err != nil {
		return fmt.Errorf("forget run %s: %w", name, err)
	}
	return nil
}
