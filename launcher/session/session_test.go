package session

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A world is a session with machines in memory. It runs in a synctest bubble, so a test fails if
// the session leaves a goroutine behind. It implements [Jobs].
type world struct {
	t        *testing.T
	cfg      Config
	machines gatmem.Backend
	session  *Session
	nextID   byte

	mu     sync.Mutex
	events []record.EventData
	ended  map[wire.JobID]core.JobEnded
	ticks  int
}

func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Parallel()
	runWorld(t, test)
}

func runWorld(t *testing.T, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, machines: make(gatmem.Backend), ended: make(map[wire.JobID]core.JobEnded)}
		state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
		must(t, err)
		polls, err := state.Polls()
		must(t, err)
		dir, err := state.Create(record.Header{Run: string(NewID()), Time: time.Now()})
		must(t, err)
		defer dir.Close()
		events := record.NewEmitter(dir.Name, dir.Journal, func(e record.Event) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events = append(w.events, e.Data)
		})
		defer events.Close()
		w.cfg = Config{
			Access: sites.Access{Backends: []gat.Backend{w.machines}},
			Record: dir,
			Events: events,
			Polls:  polls,
			Leases: NewLeases(0, 0, 0),
			Pilots: Pilots{Binary: binary.Options{Pilot: filepath.Join(dir.Path, "no-pilot")}}, // so that none is built
		}
		defer w.close()
		test(t, w)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) open(ctx context.Context) *Session {
	w.t.Helper()
	s, err := Open(ctx, w.cfg, w, nil)
	must(w.t, err)
	w.session = s
	return s
}

func (w *world) close() {
	if w.session != nil {
		w.session.Close()
	}
	for name, m := range w.machines {
		if n := m.Logins(); n > 0 {
			w.t.Errorf("machine %s still has %d logins", name, n)
		}
		m.Close()
	}
}

// site returns a site whose login waits until refuse is called, and then fails. Until then the
// site may provide pilots.
func (w *world) site(name string) (site *sites.Site, refuse func()) {
	refused := make(chan struct{})
	m := gatmem.New()
	m.Fault(gat.OpLogIn, -1, func(ctx context.Context) error {
		select {
		case <-refused:
			return gatmem.Fail(gat.Denied, "no such user")(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	w.machines[name] = m
	site = &sites.Site{Name: name, URLs: []*url.URL{{Scheme: "mem", Host: name}}}
	return site, func() {
		close(refused)
		synctest.Wait()
	}
}

// addSite adds a site, as returned by [world.site], to the session.
func (w *world) addSite(name string) (refuse func()) {
	w.t.Helper()
	site, refuse := w.site(name)
	must(w.t, w.session.AddSite(site))
	synctest.Wait()
	return refuse
}

// submit submits a job that needs all of its workers at once.
func (w *world) submit(workers int) *Demand {
	w.t.Helper()
	w.nextID++
	spec := job.Spec{ID: wire.JobID{w.nextID}, Want: workers, Min: workers}
	spec.Program.Argv = []string{"true"}
	s := w.session
	d := s.Supply.Demand(spec.ID, sites.Needs{Workers: workers, Min: workers}, spec.Needs)
	var err error
	must(w.t, s.Agent.Call(w.t.Context(), func(now mono.Instant, n *core.Node) { err = n.Submit(now, spec) }))
	must(w.t, err)
	d.Open()
	synctest.Wait()
	return d
}

// join reports a new pilot, as the launcher's node does.
func (w *world) join(site string, slots uint32) wire.Peer {
	w.nextID++
	p := wire.Peer{ID: wire.NodeID{w.nextID}, Role: wire.RolePilot, Site: site, Offer: wire.Offer{Slots: slots, Cores: slots}}
	receiver{w.session}.Event(core.PeerUp{Peer: p})
	synctest.Wait()
	return p
}

// wantOutcome checks how a job has ended. An empty outcome means that it has not.
func (w *world) wantOutcome(d *Demand, want job.Outcome) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := w.ended[d.id].Outcome; got != want {
		w.t.Errorf("job with %d workers: outcome %q, want %q", d.job.Workers, got, want)
	}
}

func (w *world) Event(e core.Event) {
	if e, ok := e.(core.JobEnded); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended[e.Job] = e
	}
}

func (w *world) Tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticks++
}

func (*world) Collect(context.Context, core.Collect) error         { return nil }
func (*world) Effects(context.Context, *agent.Agent, core.Effects) {}
func (*world) Rerouted(wire.NodeID)                                {}

func TestOpenSessionWorks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		_, err := s.Overlay(t.Context())
		must(t, err)
		must(t, s.Redial(t.Context(), nil))
		<-time.After(2500 * time.Millisecond)
		s.Close()
		<-time.After(time.Minute)
		if w.ticks != 2 {
			t.Errorf("%d ticks in 2.5 s, want 2", w.ticks)
		}
		if _, err := s.Overlay(t.Context()); !errors.Is(err, agent.ErrStopped) {
			t.Errorf("Overlay after Close: %v, want ErrStopped", err)
		}
	})
}

// The saved network has a node as soon as it joins. Only a node that leaves before the end is gone.
func TestNetworkIsSaved(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		wantGone := func(p wire.Peer, want bool) {
			t.Helper()
			o, err := record.ReadOverlay(w.cfg.Record.Path)
			must(t, err)
			i := slices.IndexFunc(o.Nodes, func(n record.OverlayNode) bool { return n.ID == p.ID.String() })
			if i < 0 || o.Nodes[i].Gone != want {
				t.Errorf("saved nodes %+v, want node %v with Gone = %v", o.Nodes, p.ID, want)
			}
		}
		early := w.join("a", 1)
		wantGone(early, false)
		late := w.join("a", 1)
		receiver{s}.Event(core.PeersDown{Peers: []wire.Peer{early}})
		s.Supply.Drain()
		receiver{s}.Event(core.PeersDown{Peers: []wire.Peer{late}})
		s.Close()
		wantGone(early, true)
		wantGone(late, false)
		wantGone(wire.Peer{ID: s.NodeID()}, false)
	})
}

// The bubble detects any goroutine that a failed Open leaves behind.
func TestFailedOpenLeavesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Resumed = "aaaaaaaa"
		w.cfg.Keys = &record.Keys{Authority: []byte("no certificate")}
		dir := w.cfg.Record
		before, err := os.ReadDir(dir.Path)
		must(t, err)
		if s, err := Open(t.Context(), w.cfg, w, nil); s != nil || err == nil {
			t.Fatalf("Open with damaged keys = %v, %v; want only an error", s, err)
		}
		after, err := os.ReadDir(dir.Path)
		must(t, err)
		if len(after) != len(before) {
			t.Errorf("the record has the files %v, want %v", after, before)
		}
	})
}

func TestCloseDuringLogin(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		w.addSite("slow")
		d := w.submit(1)
		began := time.Now()
		s.Close()
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		w.wantOutcome(d, job.Interrupted)
		if left := s.Leftovers(); len(left) > 0 || s.AgentsLeft() {
			t.Errorf("leftovers: %+v", left)
		}
	})
}

// Close gives up on a host that has stopped answering, and lists what may be left there.
func TestCloseWithASilentHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		site, _ := w.site("silent")
		w.machines["silent"] = gatmem.New()
		w.machines["silent"].Fault(gat.OpRun, -1, gatmem.Hang)
		must(t, s.AddSite(site))
		synctest.Wait()
		began := time.Now()
		s.Close()
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("Close took %v", took)
		}
		if left := s.Leftovers(); len(left) != 1 || left[0].Site != "silent" || left[0].Reason == "" {
			t.Errorf("leftovers: %+v, want the directory at the silent site, with a reason", left)
		}
	})
}

func TestLeaveCancelsNoJob(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		w.addSite("slow")
		d := w.submit(1)
		s.Leave()
		s.Close() // has no effect
		w.wantOutcome(d, "")
	})
}

func TestCanceledContextKeepsTheNetwork(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(t.Context())
		s := w.open(ctx)
		cancel()
		synctest.Wait()
		site, _ := w.site("late")
		if err := s.AddSite(site); !errors.Is(err, provision.ErrStopped) {
			t.Errorf("AddSite: %v, want ErrStopped", err)
		}
		_, err := s.Overlay(t.Context())
		must(t, err)
	})
}

// When the last site can provide no more pilots, only the jobs that do not fit are ended.
func TestSeveralJobs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Pilots.Idle = time.Minute
		s := w.open(t.Context())
		refuse := w.addSite("lab")
		small := w.submit(2)
		large := w.submit(3)
		w.join("lab", 2)
		w.wantOutcome(large, "")

		refuse()
		w.wantOutcome(small, "")
		w.wantOutcome(large, job.Sites)
		if err := large.Cause(core.JobEnded{Outcome: job.Sites}); !errors.Is(err, s.Site("lab").Failure()) {
			t.Errorf("the reason %q does not include the failure of the site", err)
		}
		large.End()
		large.Forget()
		if s.Supply.Over() {
			t.Error("the supply is over while a job runs")
		}
		s.Close()
		w.wantOutcome(small, job.Interrupted)
	})
}

func TestAddSiteWhileAJobWaits(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		refuseFirst := w.addSite("first")
		d := w.submit(2)
		w.join("first", 1)
		refuseSecond := w.addSite("second")
		if wanted, _ := s.Supply.Wants(time.Now(), "second"); !wanted {
			t.Error("no pilots of the new site are wanted")
		}

		refuseFirst() // without the second site, this would end the job
		w.wantOutcome(d, "")
		w.join("second", 1)
		refuseSecond()
		w.wantOutcome(d, "")
		if short, _ := s.Supply.Short("second"); short {
			t.Error("the job lacks slots, although both sites have a pilot")
		}

		dir := w.cfg.Record
		if !slices.ContainsFunc(dir.Ledger.All(), func(m record.Resource) bool { return m.Site == "second" }) {
			t.Error("the ledger does not know the new site")
		}
		if got := dir.Journal.Status().Sites; len(got) != 2 {
			t.Errorf("the status has the sites %+v, want both", got)
		}
	})
}

func TestAddSiteIsAllOrNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		w.addSite("lab")
		fresh, _ := w.site("fresh")
		unknown := &sites.Site{Name: "odd", URLs: []*url.URL{{Scheme: "odd"}}}
		for _, c := range []struct {
			second    *sites.Site
			duplicate bool
		}{
			{s.Sites()[0], true},
			{fresh, true},
			{unknown, false},
		} {
			err := s.AddSite(fresh, c.second)
			if _, ok := errors.AsType[*SiteError](err); !ok || errors.Is(err, provision.ErrDuplicate) != c.duplicate {
				t.Errorf("AddSite(fresh, %s): %v, want a SiteError, duplicate %t", c.second.Name, err, c.duplicate)
			}
		}
		synctest.Wait()
		if names := sites.Names(s.Sites()); len(names) != 1 || w.machines["fresh"].Calls(gat.OpLogIn) > 0 {
			t.Errorf("sites %q, want only the first, and no other login", names)
		}
	})
}

// Each site is either refused, or added and closed with the session.
func TestAddSiteRacesWithClose(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.open(t.Context())
		list := make([]*sites.Site, 8)
		for i := range list {
			list[i], _ = w.site(fmt.Sprint("site", i))
		}
		var wg sync.WaitGroup
		for i, site := range list {
			if i == len(list)/2 {
				wg.Go(s.Close)
			}
			wg.Go(func() {
				err := s.AddSite(site)
				if added := s.Site(site.Name) != nil; added != (err == nil) || (!added && !errors.Is(err, provision.ErrStopped)) {
					t.Errorf("AddSite(%s): %v, but added is %t", site.Name, err, added)
				}
			})
		}
		wg.Wait()
		if err := s.AddSite(&sites.Site{Name: "late"}); !errors.Is(err, provision.ErrStopped) {
			t.Errorf("AddSite after Close: %v, want ErrStopped", err)
		}
	})
}

// Without an idle time, more pilots are wanted exactly while some worker does not run.
func TestSurplusPilotsAreNotWanted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		supply := w.open(t.Context()).Supply
		w.addSite("lab")
		d := w.submit(2)
		for _, step := range []struct {
			rank   uint32
			change job.Change
			wanted bool
		}{
			{0, job.Running, true},
			{1, job.Running, false},
			{0, job.Lost, true},
		} {
			d.Worker(step.rank, step.change)
			if wanted, _ := supply.Wants(time.Now(), "lab"); wanted != step.wanted {
				t.Errorf("after worker %d is %v: wanted is %t", step.rank, step.change, wanted)
			}
		}
	})
}

func TestDrain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		supply := w.open(t.Context()).Supply
		w.addSite("lab")
		w.submit(1).End()
		if supply.Over() {
			t.Error("the supply is over although more jobs may come")
		}
		first := w.submit(1)
		second := w.submit(1)
		supply.Drain()
		first.End()
		if supply.Over() {
			t.Error("the supply is over before the last job")
		}
		second.End()
		if !supply.Over() {
			t.Error("the supply is not over after the last job")
		}
	})
}

// A launcher that takes over has the certificate authority and the binary name of the previous one.
func TestResumeWithSavedKeys(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const sweep = "aaaaaaaa"
		keys := &record.Keys{Epoch: 1}
		w.cfg.Keys = keys
		first := w.open(t.Context())
		must(t, keys.Add(sweep, record.SavedJob{Job: wire.JobID{1}}))
		first.Leave()

		read, err := record.ReadKeys(w.cfg.Record.Path)
		must(t, err)
		w.cfg.Keys = read
		w.cfg.Resumed = sweep
		second := w.open(t.Context())
		earlier, err := ca.ParseAuthority(keys.Authority)
		must(t, err)
		renewed, err := ca.ParseAuthority(read.Authority)
		must(t, err)
		if renewed.Pin() != earlier.Pin() || second.binaryName != first.binaryName {
			t.Error("the second launcher has other secrets than the first")
		}
	})
}
