package swarm

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The shape of a swarm.
const (
	siteDegree     = 6   // neighbours of a member at its site
	importerDegree = 8   // of an importer among the importers
	leastSeniors   = 2   // among them
	feeders        = 8   // importers that fetch from the origin in any case
	draws          = 128 // tries to find neighbours for a member
)

// A Tracker knows the members of a swarm, and chooses their neighbours.
type Tracker struct {
	rand      *rand.Rand
	members   map[wire.NodeID]*member
	sites     map[string]*mesh
	importers mesh
	metered   []string
	changed   []*member
	joins     int
}

type member struct {
	wire.Neighbour
	near, far *vertex // at its site; among the importers, or nil
	changed   bool
}

// A mesh is a random graph in which every vertex but the first has seniors. All have about as many edges: a
// member with fewer would get less than its share of bandwidth.
type mesh struct {
	degree   int
	vertices []*vertex // by age
}

type vertex struct {
	member *member
	joined int
	edges  []*vertex
}

// NewTracker returns the tracker of an empty swarm. Metered sites pay for what they send, so their members
// get no neighbours at other sites.
func NewTracker(r *rand.Rand, metered ...string) *Tracker {
	return &Tracker{rand: r, metered: metered, members: make(map[wire.NodeID]*member), sites: make(map[string]*mesh), importers: mesh{degree: importerDegree}}
}

// Join adds a member. One that is there already keeps its neighbours.
func (t *Tracker) Join(n wire.Neighbour) {
	if m := t.members[n.ID]; m != nil {
		m.Hub = n.Hub
		t.change(m)
		return
	}
	site := t.sites[n.Site]
	if site == nil {
		site = &mesh{degree: siteDegree}
		t.sites[n.Site] = site
	}
	m := &member{Neighbour: n}
	t.members[n.ID] = m
	m.near = t.add(site, m)
	t.appoint(site)
}

// Leave removes a member. Its neighbours get others, and its site another importer.
func (t *Tracker) Leave(id wire.NodeID) {
	m := t.members[id]
	if m == nil {
		return
	}
	delete(t.members, id)
	t.remove(t.sites[m.Site], m.near)
	if m.far != nil {
		t.remove(&t.importers, m.far)
		t.appoint(t.sites[m.Site])
		for _, v := range t.feeders() {
			t.change(v.member)
		}
	}
}

// Changed returns the members whose roster has changed since the last call.
func (t *Tracker) Changed() (ids []wire.NodeID) {
	for _, m := range t.changed {
		if m.changed = false; t.members[m.ID] == m {
			ids = append(ids, m.ID)
		}
	}
	t.changed = nil
	return ids
}

// Roster returns what a member is to be told. That of a stranger is empty.
func (t *Tracker) Roster(id wire.NodeID) *wire.Roster {
	r, m := new(wire.Roster), t.members[id]
	if m == nil {
		return r
	}
	r.Neighbours = m.near.neighbours()
	if m.far != nil {
		r.Neighbours = append(r.Neighbours, m.far.neighbours()...)
		r.Feeds = slices.Contains(t.feeders(), m.far)
	}
	return r
}

func (v *vertex) neighbours() (list []wire.Neighbour) {
	for _, e := range v.edges {
		n := e.member.Neighbour
		n.Senior = e.joined < v.joined
		list = append(list, n)
	}
	return list
}

func (t *Tracker) feeders() []*vertex {
	return t.importers.vertices[:min(feeders, len(t.importers.vertices))]
}

// appoint makes the oldest member of a site its importer.
func (t *Tracker) appoint(site *mesh) {
	if len(site.vertices) == 0 {
		return
	}
	if m := site.vertices[0].member; m.far == nil && !slices.Contains(t.metered, m.Site) {
		m.far = t.add(&t.importers, m)
	}
}

func (t *Tracker) change(m *member) {
	if !m.changed {
		m.changed = true
		t.changed = append(t.changed, m)
	}
}

func (t *Tracker) add(g *mesh, m *member) *vertex {
	t.joins++
	v := &vertex{member: m, joined: t.joins}
	g.vertices = append(g.vertices, v)
	t.connect(g, v)
	return v
}

func (t *Tracker) remove(g *mesh, v *vertex) {
	i := g.index(v)
	g.vertices = slices.Delete(g.vertices, i, i+1)
	for _, e := range v.edges {
		e.forget(v)
	}
	for _, e := range v.edges {
		t.connect(g, e)
	}
}

func (g *mesh) index(v *vertex) int {
	i, _ := slices.BinarySearchFunc(g.vertices, v, func(a, b *vertex) int { return cmp.Compare(a.joined, b.joined) })
	return i
}

// connect gives a vertex the neighbours that it lacks, from among those that are older. Where these have enough, it
// steps into an edge between two of them.
func (t *Tracker) connect(g *mesh, v *vertex) {
	t.change(v.member)
	older := g.vertices[:g.index(v)]
	for try := 0; try < draws && len(older) > 0 && len(v.edges) < g.degree; try++ {
		switch a := older[t.rand.IntN(len(older))]; {
		case slices.Contains(v.edges, a):
		case len(a.edges) < g.degree:
			t.link(v, a)
		case len(v.edges)+2 <= g.degree:
			if b := a.edges[t.rand.IntN(len(a.edges))]; !slices.Contains(v.edges, b) && canPart(a, b) {
				a.forget(b)
				b.forget(a)
				t.link(v, a)
				t.link(v, b)
			}
		}
	}
	for try := 0; try < draws && v.seniors() < min(leastSeniors, len(older)); try++ {
		// A member is in two meshes at most.
		if a := older[t.rand.IntN(len(older))]; !slices.Contains(v.edges, a) && max(len(a.edges), len(v.edges)) < wire.MaxNeighbours/2 {
			t.link(v, a)
		}
	}
}

func (t *Tracker) link(v, other *vertex) {
	v.edges, other.edges = append(v.edges, other), append(other.edges, v)
	t.change(other.member)
}

func (v *vertex) forget(other *vertex) {
	v.edges = slices.DeleteFunc(v.edges, func(e *vertex) bool { return e == other })
}

func (v *vertex) seniors() (n int) {
	for _, e := range v.edges {
		if e.joined < v.joined {
			n++
		}
	}
	return n
}

// canPart reports whether the younger of two neighbours has enough seniors without the other.
func canPart(a, b *vertex) bool {
	if a.joined < b.joined {
		a = b
	}
	return a.seniors() > leastSeniors
}
