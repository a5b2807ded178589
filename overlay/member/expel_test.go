package member_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// withGuest returns two sites, and a guest at the first hub.
func withGuest(t *testing.T) (*mesh, *wire.Peer) {
	w := twoSites(t, 1)
	w.add("guest", wire.RolePilot, "guest-1", nil)
	w.link("guest", "hub-a", time.Millisecond)
	w.run(5 * time.Second)
	return w, new(w.peers["guest"])
}

func (w *mesh) knows(name string, id wire.NodeID) bool {
	return slices.ContainsFunc(w.node(name).Peers(), func(p wire.Peer) bool { return p.ID == id })
}

func TestExpulsionReachesAllNodes(t *testing.T) {
	t.Parallel()
	w, guest := withGuest(t)
	w.lose = func(_, to string, m wire.Message) bool { return to == "guest" && m.Kind() == wire.KindRetire } // it is hostile
	if !w.knows("L", guest.ID) {
		t.Fatal("the launcher does not know the guest")
	}
	w.do("L", func(n *node) { n.Expel(w.now, []wire.Expulsion{wire.Revocation(guest.Site)}) })
	w.run(time.Second)
	w.add("late-hub", wire.RoleHub, "c", nil)
	w.link("L", "late-hub", time.Millisecond)
	w.add("late-pilot", wire.RolePilot, "b", nil)
	w.link("late-pilot", "hub-b", time.Millisecond)
	// An older expulsion, which was delayed, must not let the node back in.
	w.send("L", "hub-a", &wire.Expel{List: []wire.Expulsion{{Site: guest.Site, Except: guest.ID, Serial: 1}}})
	w.run(time.Minute)
	for _, name := range []string{"L", "hub-a", "hub-b", "a0", "b0", "late-hub", "late-pilot"} {
		if !w.node(name).IsExpelled(guest) || w.knows(name, guest.ID) {
			t.Errorf("%s still accepts the guest", name)
		}
	}
}

func TestOnlyLauncherExpels(t *testing.T) {
	t.Parallel()
	w, guest := withGuest(t)
	for _, route := range [][2]string{{"hub-b", "L"}, {"hub-b", "hub-a"}, {"a0", "hub-a"}} {
		w.send(route[0], route[1], &wire.Expel{List: []wire.Expulsion{wire.Revocation(guest.Site)}})
		w.run(time.Second)
		if w.node(route[1]).IsExpelled(guest) {
			t.Errorf("%s has expelled a guest at %s", route[0], route[1])
		}
	}
}
