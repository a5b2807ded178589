package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// reach describes which nodes of other sites can connect directly with a node. Nodes of the same site can
// always connect. The launcher reaches, through a login, every hub that is not behind another site.
type reach uint8

// The classes of reachability.
const (
	open      reach = iota // accepts connections from anywhere
	outbound               // can dial out; a firewall blocks incoming connections
	nat                    // like outbound, behind a NAT with one mapping for all peers
	symmetric              // like outbound, behind a NAT with a new mapping for each peer
	closed                 // no connections to or from other sites
)

var reachNames = []string{"open", "outbound", "nat", "symmetric", "closed"}

func (r reach) String() string { return reachNames[r] }

// direct reports whether two nodes of different sites can connect without a relay. Either one dials the
// other, or both dial at once. The latter fails if one of them is behind a symmetric NAT, because its peer
// cannot know its address.
func (r reach) direct(o reach) bool {
	switch {
	case r == closed || o == closed:
		return false
	case r == open || o == open:
		return true
	}
	return r != symmetric && o != symmetric
}

// layout describes where the nodes of a world are.
type layout struct {
	Sites       []site
	WAN         [][]time.Duration // round-trip times between sites, by index; 0 means unknown, to be estimated
	LauncherRTT []time.Duration   // round-trip time from the launcher to each site
}

// site is a local network with hubs and pilots.
type site struct {
	Name   string
	Hubs   int
	Reach  reach // reachability of the site's hubs
	Behind int   // index of the site whose hub relays to this site; -1 means the launcher
	LAN    time.Duration
	Groups []group
}

// group is a number of identical pilots.
type group struct {
	Count int
	Offer wire.Offer
	Reach reach
	Bad   bool // workers fail to start on these pilots
}

// nodes counts the launcher, the hubs and the pilots.
func (l *layout) nodes() int {
	n := 1
	for _, s := range l.Sites {
		n += s.Hubs
		for _, g := range s.Groups {
			n += g.Count
		}
	}
	return n
}

// complete fills in each unknown round-trip time with that of the shortest path over a third site, or else
// with the mean of the known times.
func (l *layout) complete() {
	n := len(l.Sites)
	old := l.WAN
	l.WAN = make([][]time.Duration, n)
	var sum, known time.Duration
	at := func(i, j int) time.Duration {
		if i < len(old) && j < len(old[i]) {
			return old[i][j]
		}
		return 0
	}

	for i := range n {
		l.WAN[i] = make([]time.Duration, n)
		for j := range n {
			if i != j {
				l.WAN[i][j] = max(at(i, j), at(j, i))
				if l.WAN[i][j] > 0 {
					sum = sum + l.WAN[i][j]
					known = known + 1
				}
			}
		}
	}

	mean := 40 * time.Millisecond
	if known > 0 {
		mean = sum / known
	}

	for i := range n {
		for j := range i {
			if at(i, j) > 0 || at(j, i) > 0 {
				continue
			}
			best := time.Duration(math.MaxInt64)
			for k := range n {
				a := max(at(i, k), at(k, i))
				b := max(at(k, j), at(j, k))
				if a > 0 && b > 0 {
					best = min(best, a+b)
				}
			}
			if best == math.MaxInt64 {
				best = mean
			}
			l.WAN[i][j] = best
			l.WAN[j][i] = best
		}
	}

	for len(l.LauncherRTT) < n {
		l.LauncherRTT = append(l.LauncherRTT, 0)
	}
	for i := range l.LauncherRTT {
		if l.LauncherRTT[i] == 0 {
			l.LauncherRTT[i] = mean
		}
	}
}

// validate returns an error if the layout cannot be built.
func (l *layout) validate() error {
	if len(l.Sites) == 0 {
		return fmt.Errorf("the layout has no site")
	}
	for i, s := range l.Sites {
		switch {
		case s.Hubs < 1 || s.Hubs > 8:
			return fmt.Errorf("site %s has %d hubs: want 1 to 8", s.Name, s.Hubs)
		case s.Behind >= i:
			return fmt.Errorf("site %s is behind a site that is defined later", s.Name)
		case slices.ContainsFunc(l.Sites[:i], func(o site) bool { return o.Name == s.Name }):
			return fmt.Errorf("two sites have the name %s", s.Name)
		}
	}
	if n := l.nodes(); n < minNodes || n > MaxNodes {
		return fmt.Errorf("invalid number of nodes %d: want %d to %d", n, minNodes, MaxNodes)
	}
	return nil
}

// synthetic generates round-trip times between sites. The sites are points in a plane, clustered in a few
// regions. Each has a height that is added to all its round-trip times.
func synthetic(r *rand.Rand, sites int) [][]time.Duration {
	type point struct{ x, y, height float64 } // milliseconds
	regions := make([]point, 5)
	for i := range regions {
		regions[i] = point{x: r.NormFloat64() * 60, y: r.NormFloat64() * 40}
	}
	at := make([]point, sites)
	for i := range at {
		g := regions[r.IntN(len(regions))]
		at[i] = point{g.x + r.NormFloat64()*10, g.y + r.NormFloat64()*10, 0.5 + r.ExpFloat64()*2}
	}
	m := make([][]time.Duration, sites)
	for i := range m {
		m[i] = make([]time.Duration, sites)
		for j := range i {
			ms := at[i].height + at[j].height + math.Hypot(at[i].x-at[j].x, at[i].y-at[j].y)
			m[i][j] = time.Duration(ms * float64(time.Millisecond))
			m[j][i] = m[i][j]
		}
	}
	return m
}

// gridLayout spreads nodes, with varying numbers of slots, evenly over sites. If wan is not nil, it gives
// the sites and their round-trip times. Otherwise there are at most 400 synthetic sites of about 25 nodes
// each.
func gridLayout(r *rand.Rand, nodes int, wan [][]time.Duration) layout {
	return spread(r, nodes, min(max(1, nodes/25), 400), wan)
}

func spread(r *rand.Rand, nodes, sites int, wan [][]time.Duration) layout {
	if wan != nil {
		sites = min(len(wan), max(1, (nodes-1)/2))
	} else {
		wan = synthetic(r, sites)
	}
	l := layout{WAN: wan}
	for i := range sites {
		l.Sites = append(l.Sites, site{Name: fmt.Sprintf("site%d", i), Hubs: 1, Behind: -1,
			LAN: time.Duration(100+r.IntN(400)) * time.Microsecond})
		l.LauncherRTT = append(l.LauncherRTT, time.Duration(4+r.IntN(120))*time.Millisecond)
	}
	for i := range nodes - 1 - sites {
		slots := uint32(1 + r.IntN(8))
		s := &l.Sites[i%sites]
		s.Groups = append(s.Groups, group{Count: 1, Offer: offer(slots)})
	}
	return l
}

// mixedLayout returns a grid of machines that are hard to reach. It has all classes of reachability, one
// site behind another, and a fraction bad of machines on which no worker starts. It generates at most 100
// sites, because no user has logins at more.
func mixedLayout(r *rand.Rand, nodes int, wan [][]time.Duration, bad float64) layout {
	l := spread(r, nodes, min(max(1, nodes/25), 100), wan)
	for i := range l.Sites {
		s := &l.Sites[i]
		s.Reach = reach(r.IntN(len(reachNames)))
		if i == 2 {
			s.Behind = 0
		}
		inner := reach(r.IntN(len(reachNames)))
		for j := range s.Groups {
			s.Groups[j].Reach = inner
			s.Groups[j].Bad = r.Float64() < bad
		}
	}
	return l
}

func offer(slots uint32) wire.Offer {
	return wire.Offer{Slots: slots, Cores: slots, Memory: int64(slots) << 30}
}
