package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/daemon"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Process is a launcher, a hub or a pilot. It is the [system.System] of that node.
type Process struct {
	w       *World
	pid     int // its index in the world's list
	name    string
	machine *Machine
	role    wire.Role
	session wire.SessionID // empty for a launcher
	job     *batchJob      // nil unless a scheduler has started the process
	env     map[string]string
	started time.Time
	older   []string // the logs that the session's directory had at the start

	ctx    context.Context // ends when the process is killed or has exited
	cancel context.CancelFunc
	done   chan struct{} // closed when its code has returned

	signals        chan<- os.Signal
	paused         int // the number of faults that stop the process
	programsPaused int // the number of faults that stop its workers
	killed         bool
	seemsSilent    time.Time // if it was killed while it or its hub was paused: when the hub's timeout began
	exited         bool
	status         int
	sleep          sleepRecord

	slots     int       // how many programs a pilot may run at once
	doomed    time.Time // when the world first made the process leave; zero if it has not
	deadline  time.Time // the end of its wall time; zero if it has none
	ended     time.Time // zero until it has exited
	deserted  bool      // the pilot has left by itself while work waited for it
	unreached periods   // when the launcher could not reach it
	saving    periods   // when a pilot could save results; see [Process.canSave]
}

var _ system.System = (*Process)(nil)

// spawn starts a process, whose main function returns its exit status.
func (w *World) spawn(p *Process, main func() int) {
	w.update(func() {
		p.w = w
		p.started = time.Now()
		p.done = make(chan struct{})
		p.ctx, p.cancel = context.WithCancel(timing.Background(p.Timers()))
		p.pid = len(w.processes)
		p.name = fmt.Sprintf("%s %d on %s", p.role, p.pid, p.machine.Name)
		w.processes = append(w.processes, p)
	})

	go func() {
		status := main()
		close(p.done)
		if p.ctx.Err() == nil {
			w.Logf("%s exits with status %d", p, status)
			p.end(status)
		}
	}()
}

// end records the exit of a process, and closes its connections.
func (p *Process) end(status int) {
	p.cancel()
	p.closeConns()
	p.w.notePilotEnd(p)
	p.w.noteEndOfLifetime(p)
	p.w.update(func() {
		p.noteDesertion()
		p.exited = true
		p.status = status
		p.ended = time.Now()
	})
}

func (p *Process) closeConns() {
	var open []*conn
	p.w.locked(func() {
		for c := range p.w.conns {
			if c.owner == p {
				open = append(open, c)
			}
		}
	})
	for _, c := range open {
		c.Close()
	}
}

// startAgent starts a hub or pilot. The batch job may be nil.
func (m *Machine) startAgent(rec *boot.Record, job *batchJob, env map[string]string) *Process {
	// Turn off what would need a real process or would change this one.
	rec.Nice = 0
	rec.Free = false
	rec.JobNetwork = false
	rec.Overlayfs = boot.OverlayfsNever
	rec.Container = true // there is no login shell
	rec.Base = m.base()
	rec.Scratch = ""
	if job != nil {
		rec.Cores = cmp.Or(rec.Cores, job.spec.Resources.Cores)
	}
	if job != nil && rec.Shared != "" && m.site.hasHome(HomeHidden) {
		rec.Shared = filepath.Join(m.baseIn(m.homeDir()), filepath.Base(rec.Shared))
		rec.HubsFile = filepath.Join(rec.Shared, filepath.Base(rec.HubsFile))
	}
	rec.Name = cmp.Or(rec.Name, m.Name)
	rec.Cores = cmp.Or(rec.Cores, 1)
	for _, path := range []*string{&rec.HubsFile, &rec.StopFile, &rec.FinishFile} {
		*path = m.localPaths(*path)
	}

	p := &Process{machine: m, role: rec.Role, session: rec.Session, job: job, env: env, slots: rec.Cores}
	p.older, _ = filepath.Glob(filepath.Join(m.base(), sessiondir.Name(rec.Session), "log-*"))
	if rec.Walltime > 0 {
		p.deadline = time.Now().Add(time.Duration(rec.Walltime))
	}
	m.w.spawn(p, func() int {
		m.w.Logf("%s starts", p)
		if m.springs(&m.traps.start) {
			return 128 + int(syscall.SIGKILL)
		}
		rec.Verbose = rec.Verbose || os.Getenv(logVariable) != ""

		// The only helper that a pilot still starts is the process that removes undelivered results after days.
		program, err := exec.LookPath("true")
		check(err)
		err = daemon.Process{System: p, Name: "zorilla-pilot", Program: program}.Run(p.ctx, rec)
		if err != nil && p.ctx.Err() == nil {
			m.w.Logf("%s fails: %v", p, err)
			return 1
		}
		return 0
	})
	return p
}

// startFailing starts a process that exits at once, as the script that runs a pilot does if its directory is gone.
func (m *Machine) startFailing(status int) *Process {
	p := &Process{machine: m}
	m.w.spawn(p, func() int { return status })
	return p
}

func (p *Process) String() string { return p.name }

// alive reports whether the process runs. The caller holds w.mu.
func (p *Process) alive() bool { return !p.killed && !p.exited }

// isSilent reports whether the process neither sends nor receives. The caller holds w.mu.
func (p *Process) isSilent() bool {
	if p.exited {
		return false
	}
	if p.killed {
		return p.role != wire.RoleLauncher // a successor must not start before the files are put back
	}
	return p.paused > 0
}

// Pause stops the process, as SIGSTOP does. The workers of a pilot continue. The timers of a launcher that
// become due meanwhile all fire at the end.
func (p *Process) Pause(d time.Duration) {
	p.w.during(d, p.name+" is paused", p.pause)
}

// A cause says who has ended a process or a program.
type cause int

const (
	byZorilla cause = iota
	byWorld
)

// hubIsPaused reports whether a hub of a pilot's site is paused. The caller holds w.mu.
func (p *Process) hubIsPaused() bool {
	isPaused := func(hub *Process) bool { return hub.paused > 0 }
	return p.role == wire.RolePilot && slices.ContainsFunc(p.machine.site.alive(wire.RoleHub), isPaused)
}

// A reach says which processes a kill hits.
type reach int

const (
	alone       reach = iota
	withHelpers       // also the guards and the reaper, which would have cleaned up
)

// kill ends a process and returns when it is gone. Goroutines cannot be killed, so their context ends instead. The
// world ignores what they do from then on, and undoes their changes to files.
func (p *Process) kill(by cause, hit reach) {
	w := p.w
	w.settle()
	w.noteCheckpoints()

	wasAlive := false
	w.update(func() {
		wasAlive = p.alive()
		if wasAlive {
			p.killed = true
			if p.paused > 0 || p.hubIsPaused() {
				p.seemsSilent = time.Now()
			}
			p.doom(by)
		}
	})
	if !wasAlive {
		return
	}

	restore := p.saveFiles(hit)
	p.cancel()
	p.closeConns()
	<-p.done
	restore()
	p.end(128 + int(syscall.SIGKILL))
}

// doom records that the process must leave. The caller holds w.mu.
func (p *Process) doom(by cause) {
	if by == byWorld && p.doomed.IsZero() {
		p.doomed = time.Now()
	}
}

// signal sends a signal that the process may handle.
func (p *Process) signal(s syscall.Signal, by cause) {
	p.w.update(func() {
		p.doom(by)
		select {
		case p.signals <- s:
		default:
		}
	})
}

// checkpointDirs returns the directories in which a hub stores checkpoints. A dead predecessor and the pilots on
// the same machine have directories of the same kind, which do not count.
func (p *Process) checkpointDirs() []string {
	dir := filepath.Join(p.machine.base(), sessiondir.Name(p.session))
	all, _ := filepath.Glob(filepath.Join(dir, "versions-*"))
	own := slices.DeleteFunc(all, func(path string) bool {
		suffix := strings.TrimPrefix(filepath.Base(path), "versions-")
		_, err := os.Stat(filepath.Join(dir, "files-"+suffix)) // only a pilot has this store
		return err == nil || p.inherited(path)
	})

	// The store in a cluster's shared directory is the hub's first directory there.
	logs, _ := filepath.Glob(filepath.Join(dir, "log-*"))
	for _, log := range slices.DeleteFunc(logs, p.inherited) {
		own = append(own, p.machine.glob(filepath.Base(dir), "kept-1"+strings.TrimPrefix(filepath.Base(log), "log"))...)
	}
	return own
}

// inherited reports whether a path has the suffix of an agent that had used the session's directory before p started.
func (p *Process) inherited(path string) bool {
	return slices.ContainsFunc(p.older, func(log string) bool { return strings.HasSuffix(path, strings.TrimPrefix(filepath.Base(log), "log")) })
}

// saveFiles returns a function that leaves the machine's files as a kill at this moment would.
func (p *Process) saveFiles(hit reach) (restore func()) {
	saved, err := os.MkdirTemp(p.w.dir, "saved-")
	check(err)
	dir := p.machine.dir

	if p.role == wire.RoleLauncher {
		check(exec.Command("cp", "-a", dir+"/.", saved).Run())
		runs := filepath.Join(p.w.projectDir(), "zorilla-runs") // a launcher that ends removes an unused output directory
		linkMissing(runs, saved+"-runs", func(string) bool { return true })
		return func() {
			linkMissing(saved+"-runs", runs, func(string) bool { return true })
			check(errors.Join(disk.Remove(dir), os.Rename(saved, dir)))
		}
	}

	// A hub and a pilot can share this directory. Restore only the missing files, so that the survivor keeps its changes.
	linkMissing(dir, saved, func(string) bool { return true })
	return func() {
		helpersClean := hit == alone && p.role == wire.RolePilot
		linkMissing(saved, dir, func(name string) bool {
			hasReaper := p.job != nil && name == sessiondir.Name(p.session)
			return !helpersClean || (!hasReaper && !strings.HasPrefix(name, "workers-"))
		})
		check(disk.Remove(saved))
	}
}

// linkMissing adds to the tree "to" what it lacks of the tree "from". It enters only the directories whose name is wanted.
func linkMissing(from, to string, wanted func(name string) bool) {
	// Errors mean that a file exists already, or has just been removed.
	_ = filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		target := to + strings.TrimPrefix(path, from)
		switch {
		case err != nil: // skip an entry that has just been removed
		case !e.IsDir():
			_ = os.Link(path, target)
		case !wanted(e.Name()):
			return filepath.SkipDir
		default:
			_ = os.Mkdir(target, 0o700)
		}
		return nil
	})
}

// Now implements [system.System]. It blocks while the process is paused, which stops the loop of its node.
func (p *Process) Now() mono.Instant {
	p.awaitAwake()
	var skipped mono.Instant
	p.w.locked(func() { skipped = p.sleep.skipped })

	// Each machine has booted at another time.
	return skipped.Add(time.Since(p.w.began)).Add(time.Duration(p.machine.host.Addr().As4()[3]) * time.Hour)
}

// Getenv implements [system.Processes].
func (p *Process) Getenv(name string) string { return p.env[name] }

// Notify implements [system.Processes].
func (p *Process) Notify(c chan<- os.Signal, _ ...os.Signal) (stop func()) {
	p.w.locked(func() { p.signals = c })
	return func() { p.w.locked(func() { p.signals = nil }) }
}

// Run implements [system.Processes]. A hub runs only the commands of its site's scheduler.
func (p *Process) Run(cmd *exec.Cmd) error {
	if p.ctx.Err() != nil {
		return p.ctx.Err()
	}
	return p.machine.site.queue.runHubCommand(cmd)
}

// SyncTrees implements [system.Disk].
func (p *Process) SyncTrees(paths ...string) error {
	isCheckpoint := func(path string) bool { return filepath.Base(filepath.Dir(path)) == checkpoints.DirName }
	isRefused := p.machine.refusesCheckpoints.Load() && slices.ContainsFunc(paths, isCheckpoint)
	if p.machine.diskFull.Load() || isRefused {
		return syscall.ENOSPC
	}
	if err := p.syncHome(paths); err != nil {
		return err
	}
	if p.machine.untilBadSync.Add(-1) == 0 {
		p.w.Logf("%s cannot sync %s", p, strings.Join(paths, ", "))
		p.w.locked(func() { p.w.history.diskFailed = time.Now() })
		return syscall.EIO
	}
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, syscall.ELOOP) { // see [Launch.HideOutput]
			return err
		}
	}

	isAgentsCopy := slices.ContainsFunc(paths, func(path string) bool { return strings.Contains(path, "/"+filepath.Base(p.machine.base())+"/") })
	if p.ctx.Err() == nil && !isAgentsCopy { // such a copy is not a delivery
		p.w.noteSynced(paths)
	}
	return nil
}

// CanWatchFiles implements [system.Disk]. A goroutine that waits for the kernel would stop the virtual clock.
func (*Process) CanWatchFiles() bool { return false }

// Slots returns how many programs a pilot may run at once.
func (p *Process) Slots() int { return p.slots }
