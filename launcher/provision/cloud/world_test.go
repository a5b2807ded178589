package cloud

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var (
	errOffline = &gat.Error{Class: gat.Transient, Err: errors.New("offline")}
	errDenied  = &gat.Error{Class: gat.Denied, Err: errors.New("denied")}
)

// A world is a run with one cloud site, on a fake clock. It implements [Hosts].
type world struct {
	sleep     atomic.Int64 // for how long the machine is suspended during the next call of Demand
	suspended atomic.Int64 // the length of all suspensions so far

	t        *testing.T
	provider *cloudtest.Provider
	machine  *gatmem.Machine // stands for all instances
	run      *record.Dir
	events   *record.Emitter
	sealed   atomic.Int32 // number of instances that were asked to power off

	forgotten sync.Map // has the IDs of the instances for which [Host.Forget] was called

	// A test may change these fields before it calls start.
	account  *Account
	site     *sites.Site
	config   gat.SiteConfig
	largest  budget.Size
	buildErr error
	equipErr error
	pilotErr error

	renter *Renter
	cancel context.CancelFunc
	loop   sync.WaitGroup

	mu       sync.Mutex
	demand   budget.Demand
	warnings []string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inWorld runs a test in a new world, in which the user has approved $100.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t:        t,
			provider: new(cloudtest.Provider),
			machine:  gatmem.New(),
			account:  &Account{Cap: 100 * iaas.Dollar, Job: sites.Needs{Workers: 1, Min: 1}},
			site:     &sites.Site{Name: "sky", URLs: []*url.URL{{Scheme: "ec2", Host: "region"}}, Pilots: 3},
			demand:   budget.Demand{Min: 1, Busy: make(map[string]bool)},
		}
		defer w.machine.Close()
		w.machine.Install("/bin/sh", w.shell)
		ssh := hosttest.Backend{Backend: gatmem.Backend{cloudtest.Address: w.machine}, Scheme: "ssh"}
		w.config.Backends = []gat.Backend{w.provider, ssh}

		state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
		must(t, err)
		w.run, err = state.Create(record.Header{Run: "abcdefgh"})
		must(t, err)
		defer w.run.Close()
		w.events = record.NewEmitter(w.run.Name, w.run.Journal, w.observe)
		defer w.events.Close()

		defer func() {
			if w.renter != nil && !w.renter.finished {
				w.provider.Set(cloudtest.Behavior{})
				w.finishClean()
			}
		}()
		test(t, w)
	})
}

func (w *world) observe(e record.Event) {
	if warning, ok := e.Data.(record.Warned); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.warnings = append(w.warnings, fmt.Sprint(warning.Text, warning.Hints))
	}
}

// warned reports whether a warning contains the given data.
func (w *world) warned(data string) bool {
	w.events.Flush()
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.warnings, func(text string) bool { return strings.Contains(text, data) })
}

// shell answers the scripts of a bootstrap.Login. Each instance reports that it has sent one GB.
func (w *world) shell(_ context.Context, p *gatmem.Proc) int {
	switch p.Args[len(p.Args)-1] {
	case "seal":
		w.sealed.Add(1)
		fmt.Fprintln(p.Stdout, 1_000_000_000, 0, 0)
	default:
		fmt.Fprintln(p.Stdout, "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI"+strings.Repeat("A", 43))
	}
	return 0
}

// pass advances the clock.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// start starts the site as a session does, and then calls need.
func (w *world) start(workers int) error {
	w.renter = w.account.NewRenter(Options{
		Request: new(w.site.Request()),
		Largest: w.largest,
		Gat:     w.config,
		Run:     w.run,
		Events:  w.events,
		Hosts:   w,
	})
	boot := time.Now().Add(-time.Hour)
	w.renter.Uptime = func() mono.Instant { return mono.At(time.Since(boot) + time.Duration(w.suspended.Load())) }

	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.t.Context())
	w.renter.Sleeps = sleep.NewDetector(ctx, w.renter.Uptime)
	if err := w.renter.Start(ctx); err != nil {
		return err
	}
	w.loop.Go(func() { w.renter.Loop(ctx) })
	w.need(workers)
	return nil
}

// need sets the number of workers that the job wants, and gives the site half a minute to react. One
// worker fits on an instance.
func (w *world) need(workers int) {
	w.mu.Lock()
	w.demand.Want = workers
	w.mu.Unlock()
	pass(30 * time.Second)
}

// finish ends the run as Ctrl-C does.
func (w *world) finish() error {
	w.cancel()
	ctx, cancel := context.WithCancel(w.t.Context())
	cancel()
	w.loop.Wait()
	_, err := w.renter.Finish(ctx, func() {})
	return err
}

// finishClean calls finish, and checks that neither resources nor SSH keys remain.
func (w *world) finishClean() {
	w.t.Helper()
	if err := w.finish(); err != nil {
		w.t.Errorf("Finish: %v", err)
	}

	w.wantExisting()
	if open := w.run.Ledger.Open(); len(open) > 0 {
		w.t.Errorf("open ledger entries: %+v", open)
	}
	if _, err := os.Stat(keysDir(w.run, w.site.Name)); err == nil {
		w.t.Error("the SSH keys were not removed")
	}
}

// client returns a new client, as in zorilla gc.
func (w *world) client() *Client {
	c, err := Open(w.t.Context(), w.config, w.site.Name, w.site.URLs[0], nil)
	must(w.t, err)
	return c
}

func (w *world) wantExisting(ids ...string) {
	w.t.Helper()
	if got := w.provider.Existing(); !slices.Equal(got, ids) {
		w.t.Errorf("resources at the provider: got %q, want %q", got, ids)
	}
}

// want checks how many instances were ever started and how many still run. It returns the IDs of the latter.
func (w *world) want(started, running int) []string {
	w.t.Helper()
	n := 0
	for _, o := range w.provider.Orders() {
		n += o.Count
	}

	ids := w.provider.Existing(iaas.KindInstance)
	if n != started || len(ids) != running {
		w.t.Fatalf("%d instances started and %d running, want %d and %d", n, len(ids), started, running)
	}
	return ids
}

// maxRent returns the rent of all ordered instances if they run from began until they expire.
func (w *world) maxRent(began time.Time) (sum iaas.Money) {
	for _, o := range w.provider.Orders() {
		sum += iaas.Money(o.Count) * cloudtest.Price.For(o.Expires.Sub(began))
	}
	return sum
}

func (w *world) Demand(context.Context) (budget.Demand, error) {
	w.suspended.Add(w.sleep.Swap(0))
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.demand
	d.Busy = maps.Clone(d.Busy)
	return d, nil
}

func (w *world) Woke()                               {}
func (w *world) Report(int, error)                   {}
func (w *world) Build(context.Context, string) error { return w.buildErr }

func (w *world) Equip(_ context.Context, id string, _ *gat.Site) (Host, error) {
	return fakeHost{w, id}, w.equipErr
}

func (w *world) setBusy(id string, busy bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.demand.Busy[id] = busy
}

// endPilot simulates the exit of an instance's pilot.
func (w *world) endPilot(id string, code wire.ReasonCode) {
	w.setBusy(id, false)
	w.renter.PilotDown(id, wire.Reason{Code: code})
}

// A fakeHost has a pilot that joins at once, and works until it is asked to leave.
type fakeHost struct {
	*world
	id string
}

func (h fakeHost) StartHub(address string) (string, error) { return address, nil }
func (h fakeHost) Spare()                                  { h.endPilot(h.id, wire.ReasonNotNeeded) }
func (h fakeHost) Forget()                                 { h.forgotten.Store(h.id, true) }

func (h fakeHost) StartPilot(string, time.Duration) error {
	if h.pilotErr == nil {
		h.setBusy(h.id, true)
		h.renter.PilotUp(h.id)
	}
	return h.pilotErr
}
