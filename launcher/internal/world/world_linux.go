package world

import (
	"context"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
)

// A World is a laptop, some sites, and the record of what has happened there. The methods of a World and of its parts
// are safe for concurrent use. Those that take a duration return when it has passed.
type World struct {
	deadline *time.Timer // ends a scenario that takes too long

	// Laptop is the user's machine.
	Laptop *Machine

	dir     string
	began   time.Time
	network *memnet.Network

	oneNetwork bool // see [World.JoinNetworks]

	// mu guards all changing state of the world and its parts. Nobody waits while holding it.
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced by update
	sites     []*Site
	machines  []*Machine
	processes []*Process
	conns     map[*conn]bool
	cuts      map[[2]*Machine]int // the number of faults that separate each pair
	runs      []*Launch
	shown     map[string]record.SiteState // the state of each site in the transcript
	history   history
	report    Report

	hasSwapped bool // see [Process.swapsSignal]
}

func newWorld(dir string) *World {
	w := &World{
		dir:     dir,
		began:   time.Now(),
		network: memnet.New(0),
		changed: make(chan struct{}),
		shown:   make(map[string]record.SiteState),
		conns:   make(map[*conn]bool),
		cuts:    make(map[[2]*Machine]int),
		report:  Report{Protected: make(map[Promise]bool)},
	}
	w.Laptop = w.newMachine("laptop", nil)

	check(os.MkdirAll(w.projectDir(), 0o700))
	check(os.WriteFile(filepath.Join(w.projectDir(), programName), []byte("#!/bin/sh\n"), 0o700))
	check(os.WriteFile(filepath.Join(w.projectDir(), inputName), []byte(inputText), 0o600))
	check(os.WriteFile(w.pilotFile(), emptyProgram(), 0o700))
	return w
}

func (w *World) projectDir() string { return filepath.Join(w.dir, "project") }
func (w *World) pilotFile() string  { return filepath.Join(w.dir, "pilot") }
func (w *World) stateDir() string   { return filepath.Join(w.Laptop.dir, "state") }

// platform is that of all machines.
const platform = "linux/" + runtime.GOARCH

// emptyProgram returns the header of a static program, which the launcher uploads in place of the pilot.
func emptyProgram() []byte {
	machines := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}
	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(machines[runtime.GOARCH]), Version: uint32(elf.EV_CURRENT)}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01") // 64 bits, little-endian, version 1

	data, err := binary.Append(nil, binary.LittleEndian, header)
	check(err)
	return data
}

// Logf adds a line to the scenario's transcript.
func (w *World) Logf(format string, args ...any) {
	t := time.Since(w.began)
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), w.dir+"/", "")
	fmt.Printf("%d:%02d:%05.2f %s\n", t/time.Hour, t%time.Hour/time.Minute, (t % time.Minute).Seconds(), text)
}

// logFault adds a fault to the transcript.
func (w *World) logFault(format string, args ...any) {
	w.Logf("FAULT "+format, args...)
	w.noteDisturbance()
}

// noteDisturbance records that something has happened which could make Zorilla start undelivered work again.
func (w *World) noteDisturbance() {
	w.locked(func() {
		if slices.ContainsFunc(w.history.attempts, func(a *attempt) bool { return !a.synced && !a.superseded }) {
			w.report.Protected[Restarts] = true
		}
	})
}

// Sleep lets virtual time pass.
func (w *World) Sleep(d time.Duration) { <-time.After(d) }

// settle returns at an instant at which all other goroutines wait. It assumes that no other timer fires then.
func (w *World) settle() { w.Sleep(997 * time.Nanosecond) }

// update changes the world's state, and wakes everything that depends on it.
func (w *World) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()

	for c := range w.conns {
		c.follow()
	}
	w.history.follow(w)
	close(w.changed)
	w.changed = make(chan struct{})
}

// locked reads the world's state, or makes a change that nothing waits for.
func (w *World) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// await waits until a condition holds, and reports false if ctx ends first. It calls the condition with w.mu held.
func (w *World) await(ctx context.Context, condition func() bool) bool {
	for {
		w.mu.Lock()
		holds := condition()
		changed := w.changed
		w.mu.Unlock()
		if holds {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitFor is like await, and also reports false after a timeout.
func (w *World) awaitFor(ctx context.Context, timeout time.Duration, condition func() bool) bool {
	ctx, cancel := timing.WithTimeout(ctx, timeout)
	defer cancel()
	return w.await(ctx, condition)
}

// sleepWhile lets d pass, counting only the time in which running holds. It reports false if ctx ends first.
func (w *World) sleepWhile(ctx context.Context, d time.Duration, running func() bool) bool {
	for d > 0 && w.await(ctx, running) && ctx.Err() == nil {
		began := time.Now()
		w.awaitFor(ctx, d, func() bool { return !running() })
		d -= time.Since(began)
	}
	return d <= 0
}

// expect waits for something that the scenario needs. If that takes too long, it ends the scenario.
func (w *World) expect(what string, timeout time.Duration, condition func() bool) {
	if !w.awaitFor(context.Background(), timeout, condition) {
		w.breach(Expectation, "waited %v for %s", timeout, what)
		w.checkKept("when the scenario is given up")
		w.exit()
	}
}

// during applies a fault for some time. The function count is called with 1 at its start, and with -1 at its end.
func (w *World) during(d time.Duration, what string, count func(n int)) {
	w.logFault("%s for %v", what, d)
	w.update(func() { count(1) })
	w.Sleep(d)
	w.Logf("END OF FAULT %s", what)
	w.update(func() { count(-1) })
}

// A Machine is a computer with an address and a scratch directory.
type Machine struct {
	Name string

	w    *World
	site *Site // nil for the laptop
	host *memnet.Host
	dir  string

	unplugged int               // the number of faults that disconnect the machine
	down      bool              // the machine has lost power, or its instance has ended
	sockets   map[string]uint16 // the port that stands for each Unix socket, by path
	guarded   map[string]bool   // the session directories that have a guard
	logins    int               // the number of logins so far
	traps     traps

	diskFull           atomic.Bool
	refusesCheckpoints atomic.Bool
	untilBadSync       atomic.Int32 // counts down to the sync that fails
}

// newMachine adds a machine. Each site has a subnet of its own.
func (w *World) newMachine(name string, site *Site) *Machine {
	m := &Machine{
		Name:    name,
		w:       w,
		site:    site,
		dir:     filepath.Join(w.dir, name),
		sockets: make(map[string]uint16),
		guarded: make(map[string]bool),
	}
	check(os.Mkdir(m.dir, 0o700))

	w.update(func() {
		w.machines = append(w.machines, m)
		address := [4]byte{10, 0, 0, byte(len(w.machines))}
		if site != nil {
			address[1] = site.subnet
			site.machines = append(site.machines, m)
		}
		m.host = w.network.Host(netip.AddrFrom4(address), memnet.Rules{})
	})
	return m
}

// base returns the user's directory in the machine's scratch space.
func (m *Machine) base() string { return filepath.Join(m.dir, fmt.Sprint("zorilla-", os.Getuid())) }

// reaches reports whether packets pass between two machines. The caller holds w.mu.
func (m *Machine) reaches(other *Machine) bool {
	if m.down || other.down {
		return false
	}
	return m == other || m.unplugged+other.unplugged+m.w.cuts[[2]*Machine{m, other}]+m.w.cuts[[2]*Machine{other, m}] == 0
}

// Disconnect drops all packets between the machine and the given ones, or all others if none is given.
func (m *Machine) Disconnect(d time.Duration, from ...*Machine) {
	what := m.Name + " is disconnected"
	for _, other := range from {
		what += " from " + other.Name
	}

	m.w.during(d, what, func(n int) {
		if len(from) == 0 {
			m.unplugged += n
		}
		for _, other := range from {
			m.w.cuts[[2]*Machine{m, other}] += n
		}
	})
}

// Freeze stops the whole machine, as heavy swapping does.
func (m *Machine) Freeze(d time.Duration) {
	frozen := m.Processes()
	m.w.during(d, m.Name+" is frozen", func(n int) {
		m.unplugged += n
		for _, p := range frozen {
			p.pause(n)
			p.programsPaused += n
		}
	})
}

// Crash cuts the machine's power for ever. Its connections fall silent.
func (m *Machine) Crash() {
	m.w.logFault("%s loses power", m.Name)
	m.powerOff(byWorld)
}

// powerOff ends the machine with all its processes.
func (m *Machine) powerOff(by cause) {
	m.w.noteCheckpoints()
	if by == byWorld {
		m.w.noteDestruction(m)
	}
	m.w.update(func() { m.down = true })
	for _, p := range m.Processes() {
		p.kill(by, withHelpers)
	}
}

// Processes returns the launchers, hubs and pilots that run on the machine.
func (m *Machine) Processes() []*Process {
	return m.w.find(func(p *Process) bool { return p.machine == m })
}

// find returns the running processes that match. It calls match with w.mu held.
func (w *World) find(match func(*Process) bool) (found []*Process) {
	w.locked(func() {
		for _, p := range w.processes {
			if p.alive() && match(p) {
				found = append(found, p)
			}
		}
	})
	return found
}

// AwaitLaptop waits until the laptop is awake and online, so that the user can type a command.
func (w *World) AwaitLaptop() {
	w.expect("the laptop", maxDuration, func() bool { return w.Laptop.unplugged == 0 })
}

// hasFault reports whether a temporary fault would get in the way of a new command. The caller holds w.mu.
func (w *World) hasFault() bool {
	isOffline := func(m *Machine) bool { return m.unplugged > 0 && !m.down }
	isPaused := func(p *Process) bool { return p.alive() && p.paused > 0 }
	isHidden := func(l *Launch) bool { return l.isHidden }
	return slices.ContainsFunc(w.machines, isOffline) || slices.ContainsFunc(w.processes, isPaused) || slices.ContainsFunc(w.runs, isHidden)
}

// awaitRepairs waits until the temporary faults are over.
func (w *World) awaitRepairs() {
	w.expect("the faults to end", maxDuration, func() bool { return !w.hasFault() })
}
