package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Supervisor runs the workers of one pilot. It is safe for concurrent use.
type Supervisor struct {
	cfg     Config
	path    string // absolute path of cfg.Root
	root    *os.Root
	pilot   *os.File // the open pilotLock file; use is the open useLock file
	use     *os.File
	spawner Spawner

	mu       sync.Mutex
	closed   bool
	workDirs map[string]*WorkDir
	slots    []slot
}

// A Spawner starts and kills the processes of a [Supervisor]. It is safe for concurrent use.
type Spawner interface {
	// Ready prepares a slot before a working directory is created in it.
	Ready(slot int, overlayfs bool) error
	// OverlayfsGuard returns the ID of the process that has the slot's overlayfs mounts, or 0.
	OverlayfsGuard(slot int) int
	// Launch starts program in dir, as p's [Process.Spec] describes, and sets p's pipes. Unless it returns an
	// error, it calls [Process.Finish] when the program has ended.
	Launch(ctx context.Context, p *Process, program, dir string) error
	// Kill implements [Process.Kill].
	Kill(p *Process, grace time.Duration)
	// Family implements [Process.Family].
	Family(p *Process) []int
	// Close releases the spawner's resources, after its processes were killed.
	Close() error
}

// Family implements [Spawner].
func (*spawner) Family(p *Process) []int { return Family(p.pid) }

// HasGuards reports whether guards start the workers. Other spawners make no mounts.
func (sup *Supervisor) HasGuards() bool {
	_, isReal := sup.spawner.(*spawner)
	return hasGuards && isReal
}

// slot is the state of one slot. It is guarded by Supervisor.mu.
type slot struct {
	dir  *os.Root // nil until the directory is created
	proc *Process // the process that is starting or running, or nil
}

// Open creates a supervisor in cfg.Root, and removes any leftovers of a dead pilot there. On Linux it
// permanently makes the calling process a child subreaper. It returns [ErrInUse] if another pilot uses the
// root, and [ErrUnsafeRoot] if the root cannot be trusted.
func Open(cfg Config) (*Supervisor, error) {
	cfg, err := cfg.validate()
	if err != nil {
		return nil, err
	}
	path, err := filepath.Abs(cfg.Root)
	if err != nil {
		return nil, fmt.Errorf("open supervisor: %w", err)
	}

	sup := &Supervisor{
		cfg:      cfg,
		path:     path,
		workDirs: make(map[string]*WorkDir),
		slots:    make([]slot, cfg.Slots+cfg.QuietSlots),
	}

	if err := sup.claimWithRetry(); err != nil {
		return nil, err
	}
	if sup.spawner, err = cfg.NewSpawner(sup); err != nil {
		sup.release()
		return nil, fmt.Errorf("open supervisor: %w", err)
	}
	return sup, nil
}

// claimTimeout is how long Open retries while other pilots mistake its new root for a stale one.
const claimTimeout = 5 * time.Second

// claimWithRetry calls claim until it does not collide with [RemoveStale] in another pilot. RemoveStale may
// lock and remove a new root between the creation of its pilotLock file and the locking of that file.
func (sup *Supervisor) claimWithRetry() error {
	_, err := os.Lstat(filepath.Join(sup.path, pilotLock))
	isNew := errors.Is(err, fs.ErrNotExist)
	retry := backoff.Policy{First: time.Millisecond, Max: 100 * time.Millisecond}
	const maxRemovals = 5
	removals := 0
	deadline := time.Now().Add(claimTimeout)

	for pause := retry.First; ; pause = retry.Next(pause) {
		err := sup.claim()
		switch {
		case errors.Is(err, fs.ErrNotExist) && removals < maxRemovals:
			removals++
		case errors.Is(err, ErrInUse) && isNew && time.Now().Before(deadline):
			time.Sleep(pause) //nolint:forbidigo // it polls a lock until the deadline
		default:
			return err
		}
	}
}

// claim opens the root directory, locks its pilotLock and useLock files, and removes the leftovers of a
// dead pilot.
func (sup *Supervisor) claim() (err error) {
	if sup.root, err = openRoot(sup.path); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("open supervisor %s: %w", sup.path, err)
			sup.release()
		}
	}()

	if sup.pilot, err = lockFile(sup.root, pilotLock, true); err != nil {
		return err
	}
	sup.use, err = lockFile(sup.root, useLock, true)
	if errors.Is(err, ErrInUse) {
		sup.use, err = killOrphansOf(sup.root)
	}
	if err != nil {
		return err
	}

	left, err := slotDirs(sup.root)
	if err != nil {
		return err
	}
	for _, n := range left {
		if err := removeSlot(sup.root, n); err != nil {
			return err
		}
	}
	return nil
}

func (sup *Supervisor) release() {
	for i := range sup.slots {
		s := &sup.slots[i]
		if s.dir != nil {
			s.dir.Close()
		}
	}

	for _, f := range []*os.File{sup.use, sup.pilot} {
		if f != nil {
			f.Close()
		}
	}
	sup.root.Close()
	sup.use = nil
	sup.pilot = nil
}

// NewWorkDir creates the directory of a worker that will be started with this ID in this slot. If the ID
// is in use, the error wraps fs.ErrExist. The slot's guard is started first, so that the directory is
// removed even if this process is killed.
func (sup *Supervisor) NewWorkDir(slot int, id string) (*WorkDir, error) {
	return sup.newWorkDir(slot, id, false)
}

// NewWorkDirIn is like [Supervisor.NewWorkDir], but the directory is below parent, which other supervisors may use too. No
// guard removes it if this process is killed.
func (sup *Supervisor) NewWorkDirIn(slot int, id, parent string) (*WorkDir, error) {
	d, err := sup.NewWorkDir(slot, id)
	if err != nil {
		return nil, err
	}

	d.elsewhere, err = os.MkdirTemp(parent, "job-")
	var root *os.Root
	if err == nil {
		root, err = disk.OpenRoot(d.elsewhere)
	}
	if err != nil {
		return nil, errors.Join(err, d.Remove())
	}

	d.dir.Close()
	d.dir = root
	d.own = d.elsewhere
	return d, nil
}

// NewOverlayfsDir is like [Supervisor.NewWorkDir], but the worker's processes see an overlayfs mount at the path lower, and the new
// directory is its upper layer. This process sees only the lower layer there. The error may also come from Start, if the
// host allows no overlayfs mounts. Call [WorkDir.Chdir] afterwards.
func (sup *Supervisor) NewOverlayfsDir(slot int, id, lower string) (*WorkDir, error) {
	s, err := sup.newWorkDir(slot, id, true)
	if err != nil {
		return nil, err
	}
	s.overlayfs = mountns.Overlayfs{Lower: lower, Upper: s.own, Work: s.own + workSuffix}
	if err := s.parent.Mkdir(id+workSuffix, 0o700); err != nil {
		return nil, errors.Join(err, s.Remove())
	}
	return s, nil
}

// NewViewDir is like [Supervisor.NewOverlayfsDir] without the mount, for a worker that only reads the directory lower.
func (sup *Supervisor) NewViewDir(slot int, id, lower string) (*WorkDir, error) {
	s, err := sup.newWorkDir(slot, id, false)
	if err == nil {
		s.overlayfs.Lower = lower
	}
	return s, err
}

func (sup *Supervisor) newWorkDir(slot int, id string, overlayfs bool) (*WorkDir, error) {
	if slot < 0 || slot >= len(sup.slots) {
		return nil, fmt.Errorf("create working directory %s: slot %d does not exist (there are %d)", id, slot, len(sup.slots))
	}
	if err := validID(id); err != nil {
		return nil, fmt.Errorf("create working directory: %w", err)
	}
	if err := sup.spawner.Ready(slot, overlayfs); err != nil {
		return nil, fmt.Errorf("create working directory %s: %w", id, explainLimit(err))
	}

	sup.mu.Lock()
	defer sup.mu.Unlock()
	switch {
	case sup.closed:
		return nil, fmt.Errorf("create working directory %s: %w", id, ErrClosed)
	case sup.workDirs[id] != nil:
		return nil, fmt.Errorf("create working directory %s: %w", id, fs.ErrExist)
	}

	sl := &sup.slots[slot]
	if err := sup.makeSlot(slot); err != nil {
		return nil, fmt.Errorf("create working directory %s: %w", id, err)
	}

	s := &WorkDir{supervisor: sup, id: id, slot: slot, parent: sl.dir, own: filepath.Join(sup.path, slotDir(slot), id)}
	if err := sl.dir.Mkdir(id, 0o700); err != nil {
		return nil, fmt.Errorf("create working directory %s: %w", id, err)
	}
	var err error
	if s.dir, err = sl.dir.OpenRoot(id); err != nil {
		return nil, fmt.Errorf("create working directory %s: %w", id, err)
	}

	sup.workDirs[id] = s
	return s, nil
}

// makeSlot makes and opens the directory of a slot, once. The caller holds mu.
func (sup *Supervisor) makeSlot(slot int) (err error) {
	sl := &sup.slots[slot]
	if sl.dir != nil {
		return nil
	}
	name := slotDir(slot)
	if err := sup.root.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	sl.dir, err = sup.root.OpenRoot(name)
	return err
}

func (sup *Supervisor) forget(s *WorkDir) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.workDirs[s.id] == s {
		delete(sup.workDirs, s.id)
	}
}

// Start starts a worker in the working directory that was created for its ID, or in a new one if there is
// none. ctx bounds only the start: a worker that has started runs until it exits or is killed.
//
// If the program cannot be run, the error wraps fs.ErrNotExist, fs.ErrPermission or the errno of execve. A
// working directory that existed before the call is not removed in that case.
func (sup *Supervisor) Start(ctx context.Context, spec Spec) (*Process, error) {
	return sup.start(ctx, spec)
}

func (sup *Supervisor) start(ctx context.Context, spec Spec) (_ *Process, err error) {
	if len(spec.Argv) == 0 || spec.Argv[0] == "" {
		return nil, errors.New("no command given")
	}

	size := 0
	for _, list := range [][]string{spec.Argv, spec.Common, spec.Env} {
		for _, s := range list {
			if strings.IndexByte(s, 0) >= 0 {
				return nil, fmt.Errorf("argument or variable %.40q contains a zero byte", s)
			}
			size += len(s) + 8
		}
	}
	if size > maxFrame/2 {
		return nil, fmt.Errorf("the arguments and environment have %d bytes, but the limit is %d", size, maxFrame/2)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	sup.mu.Lock()
	sb := sup.workDirs[spec.ID]
	sup.mu.Unlock()
	if sb == nil {
		if sb, err = sup.NewWorkDir(spec.Slot, spec.ID); err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				sb.Remove() //nolint:errcheck // the error of the start is more important
			}
		}()
	}
	if sb.slot != spec.Slot {
		return nil, fmt.Errorf("the worker's directory belongs to slot %d, not %d", sb.slot, spec.Slot)
	}

	dir := sb.Path()
	if spec.OutsideDir != "" {
		dir = spec.OutsideDir
	} else if spec.Dir != "" && spec.Dir != "." {
		fi, err := sb.dir.Stat(filepath.FromSlash(spec.Dir))
		if err != nil {
			return nil, fmt.Errorf("working directory: %w", err)
		}
		if !fi.IsDir() {
			return nil, fmt.Errorf("working directory %s: not a directory", spec.Dir)
		}
		dir = filepath.Join(dir, filepath.FromSlash(spec.Dir))
	}

	program := spec.Program
	if program == "" {
		if program, err = Find(spec.Argv[0], dir, slices.Concat(spec.Common, spec.Env)); err != nil {
			return nil, err
		}
	}

	p := &Process{WorkDir: sb, spec: spec, done: make(chan struct{})}
	p.free = func() { sup.releaseSlot(spec.Slot, p) }
	sup.mu.Lock()
	switch s := &sup.slots[spec.Slot]; {
	case sup.closed:
		err = ErrClosed
	case s.proc != nil:
		err = fmt.Errorf("slot %d: %w", spec.Slot, ErrBusy)
	default:
		s.proc = p
	}
	sup.mu.Unlock()

	if err != nil {
		return nil, err
	}
	if err := sup.spawner.Launch(ctx, p, program, dir); err != nil {
		p.closePipes()
		p.Finish(Exit{Code: -1, Err: err})
		return nil, explain(err, program, dir)
	}
	return p, nil
}

func (sup *Supervisor) releaseSlot(slot int, p *Process) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.slots[slot].proc == p {
		sup.slots[slot].proc = nil
	}
}

// Close kills the running workers at once, stops the guards and removes all working directories. It also
// removes the root, unless that contains other files. Close blocks for at most about 20 seconds. Further calls
// do nothing.
func (sup *Supervisor) Close() error {
	sup.mu.Lock()
	if sup.closed {
		sup.mu.Unlock()
		return nil
	}
	sup.closed = true
	var running []*Process
	for _, s := range sup.slots {
		if s.proc != nil {
			running = append(running, s.proc)
		}
	}
	sup.mu.Unlock()

	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	for _, p := range running {
		p.Kill(0)
	}
wait:
	for _, p := range running {
		select {
		case <-p.done:
		case <-timer.C:
			break wait
		}
	}
	err := sup.spawner.Close()

	sup.mu.Lock()
	left := make([]*WorkDir, 0, len(sup.workDirs))
	for _, s := range sup.workDirs {
		left = append(left, s)
	}
	sup.mu.Unlock()

	for _, s := range left {
		s.Remove() //nolint:errcheck // cleanRoot below retries and reports the error
	}

	err = errors.Join(err, cleanRoot(sup.root))
	sup.release()
	os.Remove(sup.path) // on NFS, the directory is not empty until the lock files are closed
	return err
}

// Find looks up a bare program name in the PATH of env, as a shell with that environment would in dir. A
// name that contains a path separator is returned unchanged.
func Find(name, dir string, env []string) (string, error) {
	if strings.ContainsRune(name, '/') || strings.ContainsRune(name, filepath.Separator) {
		return name, nil
	}

	path := ""
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, "PATH="); ok {
			path = v
		}
	}

	for _, d := range filepath.SplitList(path) {
		if d == "" {
			d = "."
		}
		full := filepath.Join(d, name)
		if !filepath.IsAbs(full) {
			full = filepath.Join(dir, full)
		}
		if fi, err := os.Stat(full); err == nil && isExecutable(fi.Mode()) {
			return full, nil
		}
	}

	err := fmt.Errorf("%s: %w in the worker's PATH (%s)", name, fs.ErrNotExist, path)
	return "", hint.Errorf(err, "to run a file in the working directory, write ./%s", name)
}

// isExecutable reports whether a file with the given mode can be started as a program.
func isExecutable(mode fs.FileMode) bool {
	return mode.IsRegular() && (!hasModeBits || mode&0o111 != 0)
}

// Startable returns an error if examining the program's file shows that it cannot be started in dir.
func Startable(name, dir string, env []string) error {
	program, err := Find(name, dir, env)
	if err != nil {
		return err
	}

	if !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	_, err = exec.LookPath(program)
	if first := interpreter(program); err == nil && filepath.IsAbs(first) {
		_, err = exec.LookPath(first)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", name, explain(errors.Unwrap(err), program, dir))
	}
	return nil
}

// interpreter returns the program that the #! line of a script names, or "" if the file has no such line.
func interpreter(script string) string {
	f, err := disk.OpenRegular(script)
	if err != nil {
		return ""
	}
	defer f.Close()
	head := make([]byte, 256) // as much as Linux reads
	n, _ := io.ReadFull(f, head)
	line, _, _ := strings.Cut(string(head[:n]), "\n")
	if words := strings.Fields(strings.TrimPrefix(line, "#!")); strings.HasPrefix(line, "#!") && len(words) > 0 {
		return words[0]
	}
	return ""
}

// explain adds details to an error of execve that the errno alone does not give.
func explain(err error, program, dir string) error {
	full := program
	if !filepath.IsAbs(full) {
		full = filepath.Join(dir, full)
	}

	fi, statErr := os.Stat(full)
	switch {
	case errors.Is(err, fs.ErrNotExist) && statErr == nil:
		if name := interpreter(full); name != "" {
			return fmt.Errorf("%w: the script's interpreter %s is not installed on this host", err, name)
		}
		return fmt.Errorf("%w: the program exists, but its dynamic loader is not installed on this host", err)
	case errors.Is(err, fs.ErrPermission) && statErr == nil && fi.IsDir():
		return fmt.Errorf("%w: the program is a directory", err)
	case errors.Is(err, fs.ErrPermission) && statErr == nil && fi.Mode()&0o111 == 0:
		return hint.Errorf(fmt.Errorf("%w: the program is not executable", err), "run chmod +x %s", filepath.Base(program))
	}
	return explainLimit(err)
}
