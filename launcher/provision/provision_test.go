package provision_test

import (
	"errors"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestAddWhileRunning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first, _ := w.hostSite("first")
		second, _ := w.hostSite("second")
		third, q := w.queueSite("third", 1)
		w.start(first)
		pass(5 * time.Minute)
		must(t, w.p.Add(second, third))
		pass(time.Second)
		q.start(0)
		for _, name := range []string{"first", "second", "third"} {
			w.want(name, record.SiteUp, 1)
		}
		sockets := make(map[string]bool)
		for _, hub := range w.started(wire.RoleHub) {
			sockets[hub.boot.Socket] = true
		}
		if len(sockets) != 3 { // sites can share a directory
			t.Errorf("the hubs' sockets are %v, want three different ones", sockets)
		}
		w.endClean()
	})
}

func TestAddIsAllOrNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first, _ := w.hostSite("first")
		second, h := w.hostSite("second")
		w.start(first)
		if err := w.p.Add(second, first); !errors.Is(err, provision.ErrDuplicate) {
			t.Errorf("adding a name twice: got %v, want ErrDuplicate", err)
		}
		if err := w.p.Add(second, &sites.Site{Name: "odd", URLs: []*url.URL{{Scheme: "odd"}}}); gat.ClassOf(err) != gat.Invalid {
			t.Errorf("adding an unknown scheme: got %v, want the class Invalid", err)
		}
		w.endClean()
		if err := w.p.Add(second); !errors.Is(err, provision.ErrStopped) {
			t.Errorf("adding after the end: got %v, want ErrStopped", err)
		}
		if len(w.p.Sites()) != 1 || h.Calls(gat.OpLogIn) > 0 {
			t.Error("a site was used although its call to Add failed")
		}
	})
}

// Pilots that start after a site with a public hub was added can join there.
func TestAddPublicHub(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, head := w.hostSite("lab")
		w.behind(site, head, "node")
		public, _ := w.queueSite("public", 1)
		public.Public = "192.0.2.1:7420"
		w.start(site)
		pass(time.Second)
		first := w.last(wire.RolePilot)
		if w.admits(first.boot) {
			t.Error("the launcher admits pilots that can join only through their own hub")
		}
		must(t, w.p.Add(public))
		first.leave(wire.ReasonKilled)
		pass(time.Second)
		if rec := w.last(wire.RolePilot).boot; !slices.Contains(rec.Hubs, "public:"+public.Public) || !w.admits(rec) {
			t.Errorf("the next pilot connects to %q, admitted: %t; want the public hub and true", rec.Hubs, w.admits(rec))
		}
	})
}

func TestDeferredSiteWaitsForAShortage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("spare")
		site.After = time.Minute
		w.start(site)
		pass(59 * time.Second)
		w.setWanted(false)
		pass(5 * time.Minute)
		if h.Calls(gat.OpLogIn) > 0 || !w.p.Site("spare").MayGrow() {
			t.Fatal("want no login yet, and MayGrow() = true")
		}
		w.setWanted(true)
		pass(time.Second)
		w.want("spare", record.SiteUp, 1)
	})
}

func TestHostsWithoutAPathAreLeftOut(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.cfg.Paths = []string{"/data/genome"}
		with, h := w.hostSite("with")
		without, _ := w.hostSite("without")
		late, _ := w.hostSite("late")
		h.Paths = w.cfg.Paths
		w.start(without, with)
		must(t, w.p.Add(late))
		pass(time.Second)
		w.want("with", record.SiteUp, 1)
		w.want("without", record.SiteSkipped, 0)
		w.want("late", record.SiteSkipped, 0)
		w.endClean()
	})
}

func TestDetectedHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, h := w.hostSite("lab")
		entry := sites.Entry{Name: site.Name, URL: site.URLs[0].String(), Detect: true}
		site, err := entry.Site(sites.Rules{})
		if err != nil {
			t.Fatal(err)
		}
		w.start(site)
		pass(time.Second)
		w.want("lab", record.SiteUp, 1)
		if w.p.Site("lab").Traits().MayQueue || h.Calls(gat.OpLogIn) != 1 {
			t.Errorf("got %+v after %d logins, want a plain host after one", w.p.Site("lab").Traits(), h.Calls(gat.OpLogIn))
		}
		w.endClean()
	})
}
