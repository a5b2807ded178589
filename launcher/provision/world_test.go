package provision_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A world is a provisioner with in-memory fakes of its hosts, schedulers, agents and demand. It runs on
// the fake clock of a synctest bubble.
type world struct {
	t        *testing.T
	cfg      provision.Config
	state    *record.State
	earlier  map[string]*record.EarlierSite // see [provision.Deps].Earlier
	run      *record.Dir
	polls    *record.PollStore
	emitter  *record.Emitter
	provider cloudtest.Provider
	machines gatmem.Backend
	queues   map[string]*scheduler
	hosts    []*hosttest.Host
	binary   *binary.Binary
	p        *provision.Provisioner
	cancel   context.CancelFunc

	mu       sync.Mutex
	events   []record.EventData
	agents   []*agent
	tokens   map[string]bool // the tokens that the launcher itself admits
	wanted   bool
	workload provision.Workload
	changed  chan struct{}
	asleep   chan struct{} // see [world.sleep]; nil while the launcher is awake
	grown    wire.Grown    // the report of every hub

	node      provision.Node
	links     provision.Links
	needsHubs bool

	listenErr  error  // why no hub can listen
	pilotCores uint32 // the cores that each pilot offers; 0 means 1

	// startPilot decides what a pilot on a host does before it joins. If it returns false, the
	// pilot exits with status 1. Nil lets every pilot join at once.
	startPilot func(ctx context.Context, a *agent, stderr io.Writer) bool
}

// inWorld runs a test in a new world, and ends the provisioner afterwards.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		test(t, w)
	})
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t,
		cfg: provision.Config{
			Session:    wire.SessionIDOf([5]byte{1}),
			Settings:   workload.Settings{Lease: time.Hour},
			AgentLease: 10 * time.Minute,
			Poll:       time.Second,
			Boot:       boot.Record{Pin: strings.Repeat("0", 64)},
			BinaryName: strings.Repeat("A", 26),
		},
		machines: make(gatmem.Backend),
		queues:   make(map[string]*scheduler),
		binary:   &binary.Binary{Path: filepath.Join(t.TempDir(), "pilot"), Size: 5, Digest: strings.Repeat("0", 64)},
		tokens:   make(map[string]bool),
		wanted:   true,
		workload: provision.Workload{Jobs: 1},
		changed:  make(chan struct{}),
		node:     node{},
		links:    links{},
	}
	must(t, os.WriteFile(w.binary.Path, []byte("pilot"), 0o600))
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	w.state = state
	w.polls, err = state.Polls()
	must(t, err)
	w.run, err = state.Create(record.Header{Run: string(w.cfg.Session), Time: time.Now()})
	must(t, err)
	w.emitter = record.NewEmitter(w.run.Name, w.run.Journal, func(e record.Event) {
		w.locked(func() { w.events = append(w.events, e.Data) })
	})
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// newHost returns a host that no site names yet.
func (w *world) newHost(name string) *hosttest.Host {
	h := hosttest.New(name)
	h.Pilot = func(ctx context.Context, p *gatmem.Proc) int { return w.runBinary(ctx, h, p) }
	w.hosts = append(w.hosts, h)
	return h
}

// hostSite returns a site that is a single host.
func (w *world) hostSite(name string) (*sites.Site, *hosttest.Host) {
	h := w.newHost(name)
	w.machines[name] = h.Machine
	return &sites.Site{Name: name, URLs: []*url.URL{{Scheme: "mem", Host: name}}}, h
}

func (w *world) backends() []gat.Backend {
	return []gat.Backend{w.machines, queueBackend{w, "queue", queueKind}, queueBackend{w, "noshell", noShellKind}, &w.provider}
}

// start creates the provisioner, adds the sites and waits until all goroutines are blocked.
func (w *world) start(list ...*sites.Site) {
	w.t.Helper()
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(context.Background())
	login := sites.Access{Backends: w.backends()}.Config()
	login.Ask = func(context.Context, string, string, bool) (string, error) { return "yes", nil }
	started := time.Now()
	w.p = provision.New(ctx, w.cfg, provision.Deps{
		Demand:       demand{w},
		Observer:     observer{},
		Node:         w.node,
		Signer:       signer{w},
		Links:        w.links,
		Hubs:         hubs{w},
		Binaries:     binaries{w.binary},
		Rerouted:     func(wire.NodeID) {},
		DeleteStored: func(context.Context, string) {},
		Uptime:       func() mono.Instant { w.awaitWake(); return mono.At(time.Since(started)) },
		Login:        login,
		Cloud:        &cloud.Account{Job: sites.Needs{Workers: 1, Min: 1}},
		Log:          slog.New(slog.DiscardHandler),
		Events:       w.emitter,
		Run:          w.run,
		Polls:        w.polls,
		Earlier:      w.earlier,
	})
	must(w.t, w.p.Add(list...))
	synctest.Wait()
}

// pass advances the clock.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// end stops the provisioner and cleans the sites, as the end of a session does.
func (w *world) end() {
	w.p.Stop()
	w.p.Clean(context.Background(), false)
	synctest.Wait()
}

// endClean calls end, and then checks that no resources remain.
func (w *world) endClean() {
	w.t.Helper()
	w.end()
	if left := w.leftovers(); len(left) > 0 {
		w.t.Errorf("the ledger still lists %v", left)
	}
	for _, h := range w.hosts {
		dirs := h.Sessions()
		procs := h.Find("agent")
		if len(dirs)+len(procs) > 0 {
			w.t.Errorf("host %s still has the directories %q and the processes %q", h.Name, dirs, procs)
		}
	}
	for name, q := range w.queues {
		if n := q.count(gat.Queued) + q.count(gat.Running) + q.count(gat.Held); n > 0 {
			w.t.Errorf("queue %s still has %d jobs", name, n)
		}
	}
}

func (w *world) close() {
	if w.p != nil {
		w.cancel()
		w.p.Close()
	}
	for _, h := range w.hosts {
		h.Close()
	}
	pass(time.Minute) // lets pending timers expire
	w.emitter.Close()
	w.run.Close()
}

// leftovers returns the kinds of the ledger entries that still need a cleanup.
func (w *world) leftovers() (kinds []record.Kind) {
	for _, m := range w.run.Ledger.Open() {
		if m.Leftover() {
			kinds = append(kinds, m.Kind)
		}
	}
	return kinds
}

// eventsOf returns the events of one type so far.
func eventsOf[E record.EventData](w *world) (list []E) {
	synctest.Wait()
	w.locked(func() {
		for _, e := range w.events {
			if e, ok := e.(E); ok {
				list = append(list, e)
			}
		}
	})
	return list
}

// status returns the latest status of a site.
func (w *world) status(site string) record.SiteChanged {
	for _, e := range slices.Backward(eventsOf[record.SiteChanged](w)) {
		if e.Site == site {
			return e
		}
	}
	return record.SiteChanged{}
}

// want checks a site's state and the number of its pilots that are up.
func (w *world) want(site string, state record.SiteState, up int) {
	w.t.Helper()
	if got := w.status(site); got.State != state || got.Up != up {
		w.t.Fatalf("site %s: got %+v, want state %q with %d pilots up", site, got, state, up)
	}
}

// wantFailed checks that a site has failed permanently, and returns its error.
func (w *world) wantFailed(name string) error {
	w.t.Helper()
	w.want(name, record.SiteFailed, 0)
	site := w.p.Site(name)
	if site.Failure() == nil || site.MayGrow() {
		w.t.Fatalf("site %s: Failure() = %v, MayGrow() = %t; want an error and false", name, site.Failure(), site.MayGrow())
	}
	return site.Failure()
}

// setWanted changes whether the jobs want more pilots.
func (w *world) setWanted(wanted bool) {
	w.locked(func() {
		w.wanted = wanted
		close(w.changed)
		w.changed = make(chan struct{})
	})
	if w.p != nil {
		for _, site := range w.p.Sites() {
			site.Nudge()
		}
	}
	synctest.Wait()
}

// An agent is a hub or pilot that has started.
type agent struct {
	boot *boot.Record
	host *hosttest.Host
	id   wire.NodeID
	ctx  context.Context
	end  context.CancelCauseFunc
}

// A leaving is the cause with which a test ends an agent.
type leaving wire.ReasonCode

func (l leaving) Error() string { return string(l) }

// leave ends the agent and waits for the provisioner's immediate reaction.
func (a *agent) leave(why wire.ReasonCode) {
	a.end(leaving(why))
	synctest.Wait()
}

// started returns all agents of a role that were ever started, in order.
func (w *world) started(role wire.Role) (list []*agent) {
	w.locked(func() {
		for _, a := range w.agents {
			if a.boot.Role == role {
				list = append(list, a)
			}
		}
	})
	return list
}

// last returns the agent of a role that was started last.
func (w *world) last(role wire.Role) *agent {
	list := w.started(role)
	return list[len(list)-1]
}

// runBinary simulates the pilot binary, which runs as an agent or as a bridge to one.
func (w *world) runBinary(ctx context.Context, h *hosttest.Host, p *gatmem.Proc) int {
	if p.Args[1] == "attach" {
		return w.runBridge(ctx, h, p)
	}
	data, err := io.ReadAll(p.Stdin)
	if err != nil {
		return 1
	}
	return w.runAgent(ctx, h, data, "", p.Stderr)
}

func (w *world) runAgent(ctx context.Context, h *hosttest.Host, bootData []byte, job gat.JobID, stderr io.Writer) int {
	rec, err := boot.Read(bytes.NewReader(bootData))
	if err != nil {
		w.t.Errorf("an agent got an invalid boot record: %v", err)
		return 1
	}
	a := &agent{boot: rec, host: h}
	rand.Read(a.id[:])
	a.ctx, a.end = context.WithCancelCause(ctx)
	defer a.end(nil)
	w.locked(func() { w.agents = append(w.agents, a) })
	if rec.Role == wire.RoleHub {
		<-a.ctx.Done()
		return 0
	}
	if !backoff.Sleep(a.ctx, joinTime) {
		return 1
	}
	if w.startPilot != nil && !w.startPilot(a.ctx, a, stderr) {
		return 1
	}
	peer := wire.Peer{
		ID:    a.id,
		Role:  wire.RolePilot,
		Site:  rec.Site,
		Name:  h.Name,
		Job:   string(job),
		Start: rec.Start,
		Offer: wire.Offer{Slots: max(1, w.pilotCores), Cores: max(1, w.pilotCores)},
	}
	site := w.p.Site(rec.Site)
	site.PilotUp(peer)
	<-a.ctx.Done()
	why, _ := errors.AsType[leaving](context.Cause(a.ctx))
	site.NoteDepartures(core.PeersDown{IDs: []wire.NodeID{a.id}, Reason: wire.Reason{Code: cmp.Or(wire.ReasonCode(why), wire.ReasonSignal)}})
	site.PilotDown(peer, wire.Reason{Code: wire.ReasonCode(why)})
	return 0
}

// joinTime is how long a pilot takes to join.
const joinTime = 100 * time.Millisecond

// runBridge writes the ID of the agent that listens on a socket, and lasts as long as that agent.
func (w *world) runBridge(ctx context.Context, h *hosttest.Host, p *gatmem.Proc) int {
	<-time.After(time.Millisecond) // lets an agent that has just started register
	var found *agent
	w.locked(func() {
		for _, a := range w.agents {
			if a.host == h && a.boot.Socket == path.Base(p.Args[2]) && a.ctx.Err() == nil {
				found = a
			}
		}
	})
	if found == nil {
		return boot.ExitNoAgent
	}
	fmt.Fprintf(p.Stdout, "%s", found.id[:])
	select {
	case <-found.ctx.Done():
	case <-ctx.Done():
	}
	return 0
}

// links connects to the bridges of [world.runBridge].
type links struct{}

func (links) Connect(_ context.Context, conn io.ReadWriteCloser, _ transport.CarrierKind, o transport.Options) (transport.Peer, error) {
	var peer transport.Peer
	if _, err := io.ReadFull(conn, peer.ID[:]); err != nil {
		return peer, err
	}
	go func() {
		_, err := bufio.NewReader(conn).ReadByte()
		conn.Close()
		o.OnClose(err)
	}()
	return peer, nil
}

func (links) OfferAdmission(context.Context, wire.NodeID) error { return nil }

// hubAddress is where every hub listens for pilots.
const hubAddress = "10.0.0.1:4000"

type hubs struct{ *world }

func (hubs) Dial(context.Context, wire.NodeID, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

func (h hubs) Listen(context.Context, wire.NodeID, wire.Listen) (string, error) {
	return hubAddress, h.listenErr
}

func (h hubs) Grow(context.Context, wire.NodeID, *wire.GrowOrder) (*wire.Grown, error) {
	var report wire.Grown
	h.locked(func() { report = h.grown })
	return &report, nil
}

func (hubs) Log(context.Context, wire.NodeID) ([]byte, error) { return []byte("log"), nil }

// node is a fake launcher node that has no peers and ignores all calls.
type node struct{}

func (node) Do(func(mono.Instant, *core.Node))                          {}
func (node) Call(context.Context, func(mono.Instant, *core.Node)) error { return nil }

type signer struct{ *world }

func (s signer) AddToken(t ca.Token) error {
	s.locked(func() { s.tokens[t.Name] = true })
	return nil
}

func (s signer) Withdraw(name string) { s.Revoke(name) }
func (s signer) Revoke(name string)   { s.locked(func() { delete(s.tokens, name) }) }

// admits reports whether the launcher itself admits an agent with this boot record.
func (w *world) admits(rec *boot.Record) (ok bool) {
	w.locked(func() { ok = w.tokens[rec.Token] })
	return ok
}

type demand struct{ *world }

func (demand) Over() bool { return false }

func (d demand) NeedsHubs(string) (needed bool) {
	d.locked(func() { needed = d.needsHubs })
	return needed
}

// Unpaid takes over a minute while pilots are wanted. A cloud site's clock does not follow the bubble's, but
// after such a pause the site asks its provider for the time.
func (d demand) Unpaid(site string) (budget.Demand, []wire.JobID) {
	if wanted, changed := d.Short(site); wanted {
		select {
		case <-time.After(61 * time.Second):
		case <-changed:
		}
	}
	return budget.Demand{Want: 1, Min: 1}, nil
}

// Workload also checks the lock order. The session calls MayGrow with its own lock held, so a
// site that asks for the workload while it holds its lock can deadlock. Here it always does.
func (d demand) Workload() (load provision.Workload) {
	for _, site := range d.p.Sites() {
		site.MayGrow()
	}
	d.locked(func() { load = d.workload })
	return load
}

func (demand) Loads(string) []provision.Load           { return nil }
func (demand) StopEnlarging(string, wire.JobID, error) {}

func (d demand) Wants(time.Time, string) (wanted bool, ending int) {
	d.locked(func() { wanted = d.wanted })
	return wanted, 0
}

func (d demand) Short(string) (short bool, changed <-chan struct{}) {
	d.locked(func() {
		short = d.wanted
		changed = d.changed
	})
	return short, changed
}

type observer struct{}

func (observer) Expect() func()                                           { return func() {} }
func (observer) SiteAdded(*provision.Site)                                {}
func (observer) Changed()                                                 {}
func (observer) Lasts(time.Time, wire.Peer, time.Duration, time.Duration) {}

type binaries struct{ pilot *binary.Binary }

func (binaries) Prefetch(string)                                        {}
func (binaries) Local(context.Context, string) (string, error)          { return "", errors.ErrUnsupported }
func (b binaries) Find(context.Context, string) (*binary.Binary, error) { return b.pilot, nil }
