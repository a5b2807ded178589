// Package gatmem is an in-memory backend for testing code that uses package gat. A [Machine] is a
// simulated computer: its programs are Go functions, its files are a map, and its processes are
// goroutines. Its URL is "mem:", or "mem://NAME" if there are several machines.
//
// The backend passes the same conformance suite as the real backends, so code that works with it works
// with them. A test can also make it hold jobs in the queue, report arbitrary states, deny logins, fail,
// hang or disconnect, and can count its calls. It is suitable for testing/synctest: it never sleeps, and
// [Machine.Close] ends all its goroutines.
package gatmem

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Backend maps the host name of a URL to a machine. The URL "mem:" has the empty host name.
type Backend map[string]*Machine

// Schemes returns "mem".
func (Backend) Schemes() []string { return []string{"mem"} }

// Support lets a machine stand in for any scheduler. Its jobs have no limits, so resources have no effect.
func (Backend) Support() gat.Support {
	return gat.Support{
		Ignored: []gat.Field{
			gat.FieldNodes, gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldDisk,
			gat.FieldWalltime, gat.FieldMinWalltime, gat.FieldQueue, gat.FieldAccount, gat.FieldConstraint,
			gat.FieldImage, gat.FieldExclusive, gat.FieldInside, gat.FieldNative, gat.FieldWarning,
		},
	}
}

// Check accepts the names of machines that exist.
func (b Backend) Check(u *url.URL) error {
	if b[u.Hostname()] == nil {
		return fmt.Errorf("no machine %q in memory", u.Hostname())
	}
	return nil
}

// Open logs in to a machine.
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	m := b[t.URL.Hostname()]
	if m == nil {
		return nil, &gat.Error{Class: gat.NotFound, Op: gat.OpLogIn, Err: errors.New("no such machine")}
	}
	if err := m.begin(ctx, gat.OpLogIn); err != nil {
		return nil, err
	}

	if m.Password != "" {
		if t.Ask == nil {
			return nil, &gat.Error{Class: gat.Denied, Op: gat.OpLogIn, Err: errors.New("a password is required, but prompts are disabled")}
		}
		if t.Prompted != nil {
			t.Prompted(ctx)
		}
		answer, err := t.Ask(ctx, t.Site, "password", true)
		if refused, ok := errors.AsType[*gat.Error](err); ok {
			return nil, refused
		}
		if err != nil || answer != m.Password {
			return nil, &gat.Error{Class: gat.Denied, Op: gat.OpLogIn, Err: errors.New("wrong password"), Hint: "try again"}
		}
	}
	return m.login(), nil
}

// Machine is an in-memory computer. Set its exported fields before the first login. Its methods are safe
// for concurrent use.
type Machine struct {
	Password        string              // if not empty, each login prompts for it
	JobsOnly        bool                // logins implement only gat.Login, and none of the optional interfaces
	ForbidForwards  bool                // Inner fails without a dial function
	Behind          map[string]*Machine // hosts that are reachable only through this machine, by name
	HoldJobs        bool                // jobs stay queued until Start
	ForgetEndedJobs bool                // finished jobs are reported as Unknown
	Queue           *gat.QueueInfo      // result of Describe; nil means no scheduler
	PollEvery       time.Duration       // poll interval that the scheduler requests

	mu       sync.Mutex
	closed   bool
	programs map[string]Program
	files    map[string]file
	dirs     map[string]bool
	procs    map[int]*Proc
	lastPid  int
	jobs     map[gat.JobID]*job
	logins   map[*login]struct{}
	faults   map[gat.Op]*fault
	calls    map[gat.Op]int
	wg       sync.WaitGroup
}

// New returns a machine with the programs of the conformance suite in /bin and
// an empty directory /home.
func New() *Machine {
	m := &Machine{
		programs: make(map[string]Program),
		files:    make(map[string]file),
		dirs:     map[string]bool{"/": true, "/home": true},
		procs:    make(map[int]*Proc),
		jobs:     make(map[gat.JobID]*job),
		logins:   make(map[*login]struct{}),
		faults:   make(map[gat.Op]*fault),
		calls:    make(map[gat.Op]int),
	}
	for name, program := range tools() {
		m.Install(path.Join("/bin", name), program)
	}
	return m
}

// Install registers a program under an absolute path.
func (m *Machine) Install(path string, p Program) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.programs[path] = p
}

// Close shuts the machine down. It breaks all logins, kills all processes and waits for them.
func (m *Machine) Close() {
	m.Break(errors.New("switched off"))
	m.mu.Lock()
	m.closed = true
	for _, p := range m.procs {
		p.kill()
	}
	m.mu.Unlock()
	m.wg.Wait()
}

// Break breaks the connections of all logins, with the given reason.
func (m *Machine) Break(reason error) {
	m.mu.Lock()
	var all []*login
	for l := range m.logins {
		all = append(all, l)
	}
	m.mu.Unlock()
	for _, l := range all {
		l.end(reason)
	}
}

// fault is an injected failure of an operation.
type fault struct {
	times int
	do    func(context.Context) error
}

// Fault makes the next n operations of kind op call do first, and fail with its error. If do returns nil,
// the operation proceeds. A negative n means all future operations. The function do may block until its
// context ends.
//
// The kinds are "log in", "submit", "status", "cancel", "run", "put", "get", "remove", "log in via",
// "describe", "run inside" and "find jobs".
func (m *Machine) Fault(op gat.Op, n int, do func(ctx context.Context) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults[op] = &fault{n, do}
}

// Fail returns a function for [Machine.Fault] that returns an error of the given class.
func Fail(class gat.Class, text string) func(context.Context) error {
	return func(context.Context) error { return &gat.Error{Class: class, Err: errors.New(text)} }
}

// Hang is a function for [Machine.Fault] that blocks until ctx ends.
func Hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// Calls returns the number of operations of kind op that were started, including failed ones.
func (m *Machine) Calls(op gat.Op) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calls[op]
}

// Logins returns how many logins are open.
func (m *Machine) Logins() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.logins)
}

// begin counts an operation and applies its injected fault, if any.
func (m *Machine) begin(ctx context.Context, op gat.Op) error {
	m.mu.Lock()
	m.calls[op]++
	var do func(context.Context) error
	if f := m.faults[op]; f != nil && f.times != 0 {
		f.times--
		do = f.do
	}
	closed := m.closed
	m.mu.Unlock()
	if closed {
		return &gat.Error{Class: gat.Transient, Op: op, Err: errors.New("switched off")}
	}
	if do != nil {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Find describes the processes whose arguments or environment contain text.
func (m *Machine) Find(text string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var found []string
	for pid, p := range m.procs {
		if slices.ContainsFunc(slices.Concat(p.Args, p.Env), func(s string) bool { return strings.Contains(s, text) }) {
			found = append(found, fmt.Sprintf("%d: %q", pid, p.Args))
		}
	}
	slices.SortFunc(found, cmp.Compare[string])
	return found
}
