package world

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Site is an entry of the user's sites file, with its machines.
type Site struct {
	Name string
	// Head is the host that the user logs in to. It is nil for a cloud.
	Head *Machine
	// Nodes are the hosts that run pilots. It is empty for a cloud.
	Nodes []*Machine

	w      *World
	subnet byte
	keys   []string // the lines of its entry
	queue  *queue   // nil unless the site is a cluster
	cloud  *cloud   // nil unless the site is a cloud

	isSpare bool // see [Site.Spare]

	machines  []*Machine
	slowness  Slowness
	home      Home
	refused   int  // see [Site.RefusedWrites]
	atRisk    bool // a run has said that the results which wait here may be lost
	needsRoom bool // a run has said that results are lost if they do not fit into the shared directory

	unreached  periods // when the site was silent although a launcher was online
	noLauncher periods // when the site had no contact with a launcher, for any reason
}

func (w *World) newSite(name string) *Site {
	s := &Site{Name: name, w: w}
	w.update(func() {
		w.sites = append(w.sites, s)
		s.subnet = byte(len(w.sites))
	})
	return s
}

// addNodes adds a login host with the site's name, and n hosts behind it.
func (s *Site) addNodes(n int) {
	s.Head = s.w.newMachine(s.Name, s)
	for i := range n {
		s.Nodes = append(s.Nodes, s.w.newMachine(fmt.Sprint(s.Name, i+1), s))
	}
}

// Host adds a site that is one SSH host with the given number of slots. The keys are lines of the sites file.
func (w *World) Host(name string, slots int, keys ...string) *Site {
	s := w.newSite(name)
	s.addNodes(0)
	s.Nodes = []*Machine{s.Head}
	s.keys = append(keys, fmt.Sprintf("url = 'ssh://%s'\ncores = %d\nuse = 'all'", name, slots))
	return s
}

// Hosts adds a site of n SSH hosts behind a login host. Each has one slot.
func (w *World) Hosts(name string, n int, keys ...string) *Site {
	s := w.newSite(name)
	s.addNodes(n)

	var names []string
	for _, m := range s.Nodes {
		names = append(names, "'"+m.Name+"'")
	}
	s.keys = append(keys, fmt.Sprintf("url = 'ssh://%s'\ncores = 1\nuse = 'all'\nhosts = [%s]", name, strings.Join(names, ", ")))
	return s
}

// sitesFile returns the text of the user's sites file.
func (w *World) sitesFile() []byte {
	var text []byte
	w.locked(func() {
		for _, s := range w.sites {
			text = fmt.Appendf(text, "[site.%s]\n%s\n\n", s.Name, strings.Join(s.keys, "\n"))
		}
	})
	return text
}

// Machines returns the site's machines that have power.
func (s *Site) Machines() (list []*Machine) {
	s.w.locked(func() { list = slices.DeleteFunc(slices.Clone(s.machines), func(m *Machine) bool { return m.down }) })
	return list
}

// Hubs returns the site's running hubs.
func (s *Site) Hubs() []*Process { return s.running(wire.RoleHub) }

// Pilots returns the site's running pilots, oldest first.
func (s *Site) Pilots() []*Process { return s.running(wire.RolePilot) }

func (s *Site) running(role wire.Role) (list []*Process) {
	s.w.locked(func() { list = s.alive(role) })
	return list
}

// alive returns the site's running hubs or pilots. The caller holds w.mu.
func (s *Site) alive(role wire.Role) (list []*Process) {
	for _, p := range s.w.processes {
		if p.role == role && p.machine.site == s && p.alive() {
			list = append(list, p)
		}
	}
	return list
}

// AwaitHub waits until the site has a hub, and returns it.
func (s *Site) AwaitHub() (hub *Process) {
	s.w.expect("a hub at "+s.Name, time.Hour, func() bool {
		if hubs := s.alive(wire.RoleHub); len(hubs) > 0 {
			hub = hubs[0]
		}
		return hub != nil
	})
	return hub
}
