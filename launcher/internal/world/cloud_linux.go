package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// bootTime is how long an instance needs until it accepts logins.
const bootTime = 30 * time.Second

// hostKey is the public SSH key that every instance claims to have generated.
const hostKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

// Cloud adds a site that rents instances of one core, at [cloudtest.Price]. The user agrees to spend maxCost there.
// The keys are lines of the sites file. A world has at most one cloud.
func (w *World) Cloud(name string, maxCost iaas.Money, keys ...string) *Site {
	s := w.newSite(name)
	s.cloud = &cloud{site: s, maxCost: maxCost}
	s.cloud.provider.Set(cloudtest.Behavior{Boot: s.cloud.boot})
	s.keys = append(keys, "url = 'ec2://eu-west-1'")
	return s
}

// A cloud is a provider whose instances are machines of the world.
type cloud struct {
	site      *Site
	maxCost   iaas.Money
	provider  cloudtest.Provider
	instances []*instance
}

// An instance is a rented machine.
type instance struct {
	*Machine
	id, run        string
	started, ended time.Time
	expires        time.Time // the end of its lifetime
	entered        bool      // the launcher has logged in
	idle           periods   // when it had no purpose
}

// timers are the limits that the boot script enforces.
type timers struct{ expires, lifetime, login, join, idle int64 }

// boot starts an instance, and returns its address.
func (c *cloud) boot(id string, o iaas.Order) netip.Addr {
	var t timers
	_, variables, _ := bytes.Cut(o.UserData, []byte("\nexpires="))
	_, err := fmt.Sscanf(string(variables), "%d lifetime=%d login=%d join=%d idle=%d", &t.expires, &t.lifetime, &t.login, &t.join, &t.idle)
	check(err)

	w := c.site.w
	in := &instance{Machine: w.newMachine(c.site.Name+"-"+id, c.site), id: id, run: o.Run, started: time.Now()}
	in.expires = in.started.Add(min(time.Duration(t.lifetime)*time.Second, time.Until(time.Unix(t.expires, 0))))
	check(os.MkdirAll(in.localPaths("/run/zorilla/ask"), 0o700))
	check(os.WriteFile(in.localPaths("/run/zorilla/key"), []byte(hostKey), 0o600))
	w.Logf("instance %s starts, with a lifetime of %v", in.Name, in.expires.Sub(in.started).Round(time.Second))

	w.update(func() {
		in.unplugged++
		c.instances = append(c.instances, in)
	})
	w.noteProtected(Idle)
	c.checkCap(in)

	time.AfterFunc(bootTime, func() { w.update(func() { in.unplugged-- }) })
	go c.runTimers(in, t)
	return in.host.Addr()
}

// runTimers imitates the boot script's timers for the lifetime and for idleness.
func (c *cloud) runTimers(in *instance, t timers) {
	w := c.site.w
	seconds := func(n int64) time.Duration { return time.Duration(n) * time.Second }
	ctx, cancel := context.WithDeadline(context.Background(), in.expires)
	defer cancel()

	hasAgent := func() bool {
		return slices.ContainsFunc(w.processes, func(p *Process) bool { return p.machine == in.Machine && p.alive() })
	}
	if w.awaitFor(ctx, seconds(t.login), func() bool { return in.entered }) {
		for wait := t.join; w.awaitFor(ctx, seconds(wait), hasAgent) || len(in.records()) > 0; wait = t.idle {
			if !w.await(ctx, func() bool { return !hasAgent() }) || ctx.Err() != nil {
				break
			}
		}
	}

	if ctx.Err() != nil {
		c.terminate(in, byWorld, "its lifetime is over")
	} else {
		c.terminate(in, byZorilla, "it is idle")
	}
}

// records returns the paths that the shell function holds_results finds in the directory of the instance's run.
func (in *instance) records() []string {
	return held.Paths(filepath.Join(in.base(), sessiondir.Name(wire.SessionID(in.run))))
}

// terminate ends an instance and destroys its disk.
func (c *cloud) terminate(in *instance, by cause, why string) {
	first := false
	c.site.w.update(func() {
		first = in.ended.IsZero()
		if first {
			in.ended = time.Now()
		}
	})
	if !first {
		return
	}

	c.site.w.Logf("instance %s ends, because %s", in.Name, why)
	check(c.provider.Terminate(in.id))
	if by == byZorilla {
		c.site.w.checkDispensable(in.Machine)
	}
	in.powerOff(by)
}

func (c *cloud) instanceOf(m *Machine) (in *instance) {
	c.site.w.locked(func() {
		in = c.instances[slices.IndexFunc(c.instances, func(in *instance) bool { return in.Machine == m })]
	})
	return in
}

// askRoot answers a request to the boot script.
func (c *cloud) askRoot(m *Machine, request string, out io.Writer) {
	in := c.instanceOf(m)
	if request == "seal" {
		time.AfterFunc(10*time.Second, func() { c.terminate(in, byZorilla, "the launcher has released it") })
		fmt.Fprintln(out, "0 0 0")
		return
	}

	m.w.update(func() { in.entered = true })
	fmt.Fprintln(out, "yes")
}

// Reclaim ends a spot instance, after a notice of two minutes.
func (m *Machine) Reclaim() {
	m.w.logFault("%s is reclaimed", m.Name)
	check(os.WriteFile(filepath.Join(m.dir, "run", "stop"), []byte("spot-reclaimed"), 0o600))
	for _, p := range m.Processes() {
		m.w.update(func() { p.doom(byWorld) })
	}

	m.w.Sleep(2 * time.Minute)
	m.site.cloud.terminate(m.site.cloud.instanceOf(m), byWorld, "the provider needs it")
}

// existing returns the instances and other resources that a run has at the provider.
func (c *cloud) existing(run string) (list []string) {
	l, err := c.provider.Open(context.Background(), gat.Target{})
	check(err)
	listing, err := l.(iaas.Cloud).List(context.Background(), iaas.Filter{Run: run, Site: c.site.Name, All: true})
	check(err)

	for _, r := range listing.Resources {
		if r.State != iaas.Gone {
			list = append(list, fmt.Sprint("the ", r.Kind, " ", r.ID))
		}
	}
	return list
}

// A cloudBackend is the provider's API, as one launcher reaches it.
type cloudBackend struct{ client *Process }

func (cloudBackend) Schemes() []string    { return []string{"ec2"} }
func (cloudBackend) Check(*url.URL) error { return nil }
func (cloudBackend) Kind() gat.Kind       { return gat.Kind{MakesHosts: true} }

func (b cloudBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	c := b.client.w.cloud()
	l, err := c.provider.Open(ctx, t)
	return cloudLogin{Login: l, Cloud: l.(iaas.Cloud), client: b.client, cloud: c}, err
}

// cloud returns the world's cloud, or nil.
func (w *World) cloud() (c *cloud) {
	w.locked(func() {
		for _, s := range w.sites {
			if s.cloud != nil {
				c = s.cloud
			}
		}
	})
	return c
}

// A cloudLogin fails the requests of a launcher that is offline or dead.
type cloudLogin struct {
	gat.Login
	iaas.Cloud
	client *Process
	cloud  *cloud
}

func (l cloudLogin) begin(ctx context.Context) error {
	p := l.client
	p.checkAwake("calls the cloud")
	if !p.w.awaitFor(ctx, connectTimeout, func() bool { return p.paused == 0 && p.machine.unplugged == 0 }) || p.ctx.Err() != nil {
		return &gat.Error{Class: gat.Transient, Err: errors.Join(syscall.ETIMEDOUT, ctx.Err())}
	}
	return nil
}

func (l cloudLogin) Launch(ctx context.Context, o iaas.Order) (iaas.Answer, error) {
	if err := l.begin(ctx); err != nil {
		return iaas.Answer{}, err
	}
	return l.Cloud.Launch(ctx, o)
}

func (l cloudLogin) List(ctx context.Context, f iaas.Filter) (iaas.Listing, error) {
	if err := l.begin(ctx); err != nil {
		return iaas.Listing{}, err
	}
	return l.Cloud.List(ctx, f)
}

func (l cloudLogin) Remove(ctx context.Context, list []iaas.Resource) error {
	if err := l.begin(ctx); err != nil {
		return err
	}
	err := l.Cloud.Remove(ctx, list)

	var all []*instance
	l.client.w.locked(func() { all = slices.Clone(l.cloud.instances) })
	existing := l.cloud.provider.Existing(iaas.KindInstance)
	for _, in := range all {
		if !slices.Contains(existing, in.id) {
			l.client.w.locked(func() { in.expires = time.Now() }) // the bill ends before the machine has stopped
			go l.cloud.terminate(in, byZorilla, "the launcher has terminated it")
		}
	}
	return err
}
