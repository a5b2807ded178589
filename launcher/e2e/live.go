package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Live is a run in progress that a test can watch and inject faults into.
type Live struct {
	B    *Bench
	Name string // the session's name, set after the first event

	mu      sync.Mutex
	events  []record.Event
	changed chan struct{} // closed and replaced with every event
	mute    bool          // output events are discarded

	Graceful, Now chan struct{}
	result        chan runner.Result
}

// Start starts a run. The run is cancelled and waited for when the test ends.
func (b *Bench) Start(job workload.Job, sites string, change func(*runner.Config)) *Live {
	b.T.Helper()
	x := &Live{B: b, changed: make(chan struct{}), Graceful: make(chan struct{}), Now: make(chan struct{}), result: make(chan runner.Result, 1)}
	opts := b.Options(sites)
	opts.Events = x.addEvent
	if change != nil {
		change(&opts)
	}
	job.Out = b.NewOut()
	opts.Pilot = cmp.Or(opts.Pilot, buildPilot(opts.Sites))
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		x.result <- runner.Run(ctx, opts, job, runner.Options{}, runner.Stopper{Graceful: x.Graceful, Now: x.Now})
	}()
	b.T.Cleanup(func() {
		cancel()
		<-over
		if b.T.Failed() {
			x.logEvents()
		}
	})
	started := x.Await("the start of the run", time.Minute, func(e record.Event) bool { return true })
	x.Name = started.Run
	return x
}

// Options returns the runner configuration for the given sites file.
func (b *Bench) Options(sites string) runner.Config {
	b.T.Helper()
	return runner.Config{
		SelfPilot: true,
		Sites:     b.Sites(sites),
		Access:    b.Access(),
		State:     filepath.Join(b.Dir, "state"),
	}
}

// NewOut returns the path of a new output directory.
func (b *Bench) NewOut() string {
	return filepath.Join(b.Dir, fmt.Sprintf("out-%d", time.Now().UnixNano()))
}

func (l *Live) addEvent(e record.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if o, ok := e.Data.(record.OutputWritten); ok {
		if l.mute {
			return
		}
		o.Data = append([]byte(nil), o.Data...)
		e.Data = o
	}
	l.events = append(l.events, e)
	close(l.changed)
	l.changed = make(chan struct{})
}

// logEvents logs all events.
func (l *Live) logEvents() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events {
		if _, ok := e.Data.(record.OutputWritten); ok {
			continue
		}
		line, _ := record.EncodeEvent(e)
		l.B.T.Logf("%s", strings.TrimSpace(string(line)))
	}
}

// Await returns the first past or future event for which ok returns true. It fails the test after the
// timeout within.
func (l *Live) Await(what string, within time.Duration, ok func(record.Event) bool) record.Event {
	l.B.T.Helper()
	timeout := load.After(within)
	seen := 0
	for {
		l.mu.Lock()
		list := l.events[seen:]
		more := l.changed
		seen = len(l.events)
		l.mu.Unlock()
		for _, e := range list {
			if ok(e) {
				return e
			}
		}
		select {
		case <-more:
		case <-timeout:
			l.B.T.Fatalf("timed out waiting for %s (%v)", what, within)
		}
	}
}

// Worker waits until an attempt of a rank is in a state.
func (l *Live) Worker(rank, attempt int, state record.WorkerState, within time.Duration) (record.WorkerChanged, time.Time) {
	l.B.T.Helper()
	e := l.Await(fmt.Sprintf("worker %d, attempt %d: %s", rank, attempt, state), within, func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.Rank == rank && w.Attempt == attempt && w.State == state
	})
	w := e.Data.(record.WorkerChanged)
	if state == record.WorkerLost && w.Site == "" {
		l.B.T.Errorf("the event that reports the loss of worker %d names no site", rank)
	}
	return w, e.Time
}

// Running waits until the first attempts of all of n workers have printed something.
func (l *Live) Running(n int) {
	l.B.T.Helper()
	printed := make(map[int]bool)
	l.Await(fmt.Sprintf("output of %d workers", n), time.Minute, func(e record.Event) bool {
		if o, ok := e.Data.(record.OutputWritten); ok {
			printed[o.Rank] = true
		}
		return len(printed) >= n
	})
}

// Site waits until a site is in a state.
func (l *Live) Site(name string, state record.SiteState, within time.Duration) record.SiteChanged {
	l.B.T.Helper()
	return l.Await("site "+name+": "+string(state), within, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Site == name && s.State == state
	}).Data.(record.SiteChanged)
}

// Warning returns a function that matches the warnings with the given code.
func Warning(code record.WarningCode) func(record.Event) bool {
	return func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Code == code
	}
}

// ReadEvents returns the events in a run's events file. It skips a line that is still being written, and
// returns nil if the file does not exist yet.
func ReadEvents(path string) []record.Event {
	data, _ := os.ReadFile(path)
	var events []record.Event
	for line := range bytes.Lines(data) {
		e, err := record.DecodeEvent(line)
		if err == nil {
			events = append(events, e)
		}
	}
	return events
}

// Count returns the number of events so far for which ok returns true.
func (l *Live) Count(ok func(record.Event) bool) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events {
		if ok(e) {
			n++
		}
	}
	return n
}

// Restarts returns the number of worker restarts so far.
func (l *Live) Restarts() int {
	return l.Count(func(e record.Event) bool {
		w, ok := e.Data.(record.WorkerChanged)
		return ok && w.State == record.WorkerGranted && w.Attempt > 1
	})
}

// End waits for the end of the run.
func (l *Live) End(within time.Duration) runner.Result {
	l.B.T.Helper()
	select {
	case r := <-l.result:
		return r
	case <-load.After(within):
		l.B.T.Fatalf("run %s has not ended after %v", l.Name, within)
		panic("not reached")
	}
}

// Gate is a file that workers on the hosts of a farm wait for.
const Gate = "/run/zorilla-gate"

// GateScript is a script fragment that waits until [Gate] exists on its host.
const GateScript = "while [ ! -e " + Gate + " ]; do sleep 0.05; done\n"

// OpenGates creates [Gate] on the given hosts, or on all hosts if none is given, so that their workers
// continue.
func (b *Bench) OpenGates(hosts ...*testbed.Host) {
	b.T.Helper()
	if hosts == nil {
		hosts = b.Net.Hosts()
	}
	for _, h := range hosts {
		b.Exec(h, "touch", Gate)
	}
}

// Exec runs a command on a host as root.
func (b *Bench) Exec(h *testbed.Host, argv ...string) string {
	b.T.Helper()
	out, err := h.Exec(b.T.Context(), argv...)
	if err != nil {
		b.T.Fatalf("%s: %q: %v", h.Name, argv, err)
	}
	return strings.TrimSpace(string(out))
}

// Host returns the host with the given name.
func (b *Bench) Host(name string) *testbed.Host {
	b.T.Helper()
	for _, h := range b.Net.Hosts() {
		if h.Name == name {
			return h
		}
	}
	b.T.Fatalf("there is no host named %q", name)
	return nil
}

// Agents returns the process IDs of a session's agents on a host that have the given role. It reads the
// role from each agent's log.
func (b *Bench) Agents(h *testbed.Host, session, role string) []string {
	b.T.Helper()
	return strings.Fields(b.Exec(h, "sh", "-c",
		`cd /tmp/zorilla-*/s-$1 && for f in $(grep -l " role=$2 site=.* pid=" log-*); do [ -d /proc/${f##*-} ] && echo ${f##*-}; done; :`,
		"agents", session, role))
}

// Eventually waits until a condition holds.
func Eventually(t testing.TB, what string, within time.Duration, ok func() bool) {
	t.Helper()
	timeout := load.After(within)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("timed out waiting until %s (%v)", what, within)
		}
	}
}

// WantNoLocalLeftovers fails the test if anything of a session is left on this machine.
func WantNoLocalLeftovers(t testing.TB, session string) {
	t.Helper()
	if session == "" {
		t.Error("the session's name is empty")
		return
	}
	var left []string
	for _, dir := range []string{os.TempDir(), "/var/tmp", "/dev/shm"} {
		path := filepath.Join(dir, disk.BaseName(os.Getuid()), sessiondir.Name(wire.SessionID(session)))
		if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
			left = append(left, path)
		}
	}
	for _, p := range LocalProcesses(session) {
		left = append(left, p.Args+"in "+p.dir)
	}
	if len(left) > 0 {
		t.Errorf("leftovers of run %s on this machine: %q", session, left)
	}
}

// A process describes a process on this machine.
type process struct {
	PID       int
	Args, dir string
}

// LocalProcesses returns the processes whose arguments or working directory contain the session's name. It
// omits processes inside testbed hosts.
func LocalProcesses(session string) (found []process) {
	self, _ := os.Readlink("/proc/self/ns/mnt")
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if ns, err := os.Readlink(filepath.Join(dir, "ns/mnt")); err != nil || ns != self || dir == "/proc/"+strconv.Itoa(os.Getpid()) {
			continue
		}
		args, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		cwd, _ := os.Readlink(filepath.Join(dir, "cwd"))
		if strings.Contains(string(args), session) || strings.Contains(cwd, session) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			found = append(found, process{pid, strings.ReplaceAll(string(args), "\x00", " "), cwd})
		}
	}
	return found
}

// WantClean closes the gates, and fails the test if the session has left anything on this machine or on a
// host.
func (b *Bench) WantClean(session string) {
	b.T.Helper()
	for _, h := range b.Net.Hosts() {
		b.Exec(h, "rm", "-f", Gate)
	}
	WantNoLocalLeftovers(b.T, session)
	b.Net.NoLeftovers(b.T)
}
