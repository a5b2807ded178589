package picker

import (
	"math/rand/v2"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Parameters of the graph that decides which pilots exchange files with each other.
const (
	siteDegree     = 10 // number of peers that each pilot has at its own site
	importerDegree = 8  // number of other sites with which each site exchanges file data
	feeders        = 8  // this many sites, the first to join, always download from the node that offers the files
	quarterFeeders = 64 // among this many sites, the first to join, the rest download a quarter of the data from the node that offers the files; the first few sites alone would be too slow
	// manyPieces is the size of a file set, in units of transfer (pieces), from which several pilots of a
	// site download from outside the site, instead of one. Their streams share the site's link, so each
	// piece takes longer, which would be noticeable in a small file set.
	manyPieces = 1024
	// A file set with fewer than fewPieces uses smallSiteDegree instead of siteDegree. Each pair of peers
	// negotiates its connection through the hub, which would cost more than the transfer itself.
	fewPieces       = 128
	smallSiteDegree = 4
)

// A Tracker knows the pilots that download one file set, and chooses the peers with which each exchanges
// data.
type Tracker struct {
	pieces  int
	limits  map[string]wire.SiteRate
	members map[wire.NodeID]*member
	sites   map[string]*site
	wide    mesh[*site]
	guests  mesh[*site] // guests exchange pieces only with each other, so that no other site depends on one
	changed []*member
}

type site struct {
	wire.SiteRate
	members   mesh[*member]
	importers []*member      // the pilots that download from outside the site; they are the site's first to have joined
	vertex    *vertex[*site] // the site's position in the graph of sites; nil if the site must not send to other sites, for example because it pays for outgoing traffic
}

type member struct {
	wire.Neighbour
	vertex  *vertex[*member]
	changed bool
}

// NewTracker returns a Tracker without any pilots. At a site with a rate limit, only one pilot downloads
// from outside the site, and enforces the limit. A site that must not send to other sites
// ([wire.SiteRate.Metered]) gets no peers there.
func NewTracker(r *rand.Rand, pieces int, limits ...wire.SiteRate) *Tracker {
	t := &Tracker{pieces: pieces, limits: make(map[string]wire.SiteRate), members: make(map[wire.NodeID]*member), sites: make(map[string]*site)}
	t.wide = mesh[*site]{degree: importerDegree, rand: r, changed: t.changeImporters}
	t.guests = t.wide
	for _, l := range limits {
		t.limits[l.Site] = l
	}
	return t
}

// meshOf returns the graph of sites to which the named site belongs.
func (t *Tracker) meshOf(name string) *mesh[*site] {
	if wire.IsGuest(name) {
		return &t.guests
	}
	return &t.wide
}

// Join adds a pilot that downloads the file set, and assigns its peers. A pilot that has already joined
// keeps its peers.
func (t *Tracker) Join(n wire.Neighbour) {
	if m := t.members[n.ID]; m != nil {
		m.Hub = n.Hub
		t.change(m)
		return
	}

	s := t.sites[n.Site]
	if s == nil {
		s = &site{SiteRate: t.limits[n.Site], members: mesh[*member]{degree: siteDegree, rand: t.wide.rand, changed: t.change}}
		if t.pieces < fewPieces {
			s.members.degree = smallSiteDegree
		}
		t.sites[n.Site] = s
		if !s.Metered {
			s.vertex = t.meshOf(n.Site).add(s)
		}
	}

	m := &member{Neighbour: n}
	t.members[n.ID] = m
	m.vertex = s.members.add(m)
	t.appoint(s)
}

// Leave removes a pilot, and assigns replacements to its peers. If it downloaded from outside its site,
// another pilot takes over that duty.
func (t *Tracker) Leave(id wire.NodeID) {
	m := t.members[id]
	if m == nil {
		return
	}

	delete(t.members, id)
	s := t.sites[m.Site]
	s.members.remove(m.vertex)
	if len(s.members.vertices) > 0 {
		t.appoint(s)
		return
	}

	delete(t.sites, m.Site)
	if s.vertex != nil {
		sites := t.meshOf(m.Site)
		sites.remove(s.vertex)
		for _, v := range sites.oldest(quarterFeeders) {
			t.changeImporters(v.of)
		}
	}
}

// appoint selects the pilots of a site that joined first to download from outside the site, and divides
// the quarters of the file set among them. The very first gets the quarters that no other has.
func (t *Tracker) appoint(s *site) {
	oldest := s.members.oldest(quarters)
	if t.pieces < manyPieces || s.Rate > 0 || s.Metered {
		oldest = oldest[:1]
	}
	if slices.EqualFunc(oldest, s.importers, func(v *vertex[*member], m *member) bool { return v.of == m }) {
		return
	}

	first := oldest[0].of
	left := wire.AllQuarters
	for _, v := range oldest[1:] {
		left &^= v.of.Imports
	}
	s.importers = []*member{first}
	for _, v := range oldest[1:] {
		s.importers = append(s.importers, v.of)
		if v.of.Imports == 0 {
			v.of.Imports = left & -left
			left &^= v.of.Imports
		}
	}

	first.Imports = left
	for _, m := range s.importers {
		t.change(m)
		for _, e := range m.vertex.edges {
			t.change(e.of)
		}
	}

	if s.vertex != nil {
		for _, e := range s.vertex.edges {
			t.changeImporters(e.of)
		}
	}
}

// Changed returns the pilots that must be sent a new list of peers ([Tracker.Roster]) because of changes
// since the last call.
func (t *Tracker) Changed() (ids []wire.NodeID) {
	for _, m := range t.changed {
		m.changed = false
		if t.members[m.ID] == m {
			ids = append(ids, m.ID)
		}
	}
	t.changed = nil
	return ids
}

// Roster returns the message that tells a pilot its peers, and which data to download from outside its
// site. It is empty for a node that has not joined.
func (t *Tracker) Roster(id wire.NodeID) *wire.Roster {
	m := t.members[id]
	if m == nil {
		return new(wire.Roster)
	}

	s := t.sites[m.Site]
	r := &wire.Roster{Imports: m.Imports, Rate: s.Rate}
	add := func(n wire.Neighbour, senior bool) {
		n.Senior = senior
		r.Neighbours = append(r.Neighbours, n)
	}
	for _, e := range m.vertex.edges {
		add(e.of.Neighbour, e.joined < m.vertex.joined)
	}

	if m.Imports == 0 || s.vertex == nil {
		return r
	}
	// Importers are the nodes that download from outside this site. Connect the first importer to every
	// other one, so that it notices when another importer fails.
	for _, other := range s.importers {
		if first := s.importers[0]; (m == first) != (other == first) && !slices.Contains(m.vertex.edges, other.vertex) {
			add(other.Neighbour, other == first)
		}
	}
	for _, e := range s.vertex.edges {
		for _, other := range e.of.importers {
			if other.Imports&m.Imports != 0 {
				add(other.Neighbour, e.joined < s.vertex.joined)
			}
		}
	}

	age := t.meshOf(m.Site).index(s.vertex)
	r.Feeds = age < feeders || (age < quarterFeeders && m.Imports == 1<<(age%quarters))
	return r
}

func (t *Tracker) change(m *member) {
	if !m.changed {
		m.changed = true
		t.changed = append(t.changed, m)
	}
}

func (t *Tracker) changeImporters(s *site) {
	for _, m := range s.importers {
		t.change(m)
	}
}
