package flood

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits that keep [Choose], which picks hubs for a job's workers, to tens of milliseconds for 64 workers
// among thousands of hubs.
const (
	maxCentres = 512 // maximum number of hubs that are tried as the hub around which a job's workers are placed
	maxStarts  = 8   // number of initial assignments of workers to hubs, the best ones, that Choose tries to improve
	maxNearby  = 128 // number of hubs, nearest to the starting hub, among which Choose may move workers
	maxSwaps   = 256 // maximum number of times that a worker is moved to another hub to improve one assignment of workers
)

// unknownRTT is the round-trip time that is assumed to a hub whose position in the network (Vivaldi
// coordinate) is unknown.
const unknownRTT = 500 * time.Millisecond

// A Place is a hub with its pilots. Depending on its use, Workers is the number of workers that fit there
// or that run there.
type Place struct {
	Hub        wire.NodeID
	Site       string
	Coordinate *wire.Coordinate // the hub's Vivaldi coordinate, for estimating round-trip times; nil if unknown
	Links      []wire.HubLink   // measured links to other hubs, sorted by ID
	Workers    int
}

// Between estimates the round-trip time between a worker at hub a and a worker at hub b. It uses
// coordinates only if the time was not measured.
func Between(a, b *Place) time.Duration {
	sameSite := a.Site != "" && a.Site == b.Site
	if a.Hub == b.Hub || sameSite {
		return vivaldi.SiteDistance
	}

	d := max(a.measured(b.Hub), b.measured(a.Hub)) // either end may not have announced the link yet
	if d == 0 {
		d = relayed(a, b)
	}
	if d > 0 {
		// Add the time from the workers to their hubs, so that two sites never seem closer than two
		// workers of one site.
		return d + vivaldi.SiteDistance
	}

	if a.Coordinate == nil || b.Coordinate == nil {
		return unknownRTT
	}
	return max(vivaldi.Distance(*a.Coordinate, *b.Coordinate), vivaldi.SiteDistance)
}

// fewLinks is the number of links up to which a hub is assumed to be behind a firewall. Other hubs soon
// have more.
const fewLinks = 4

// relayed returns the round-trip time between two hubs over their best common neighbour, if one of the two
// is behind a firewall. Otherwise it returns 0. Traffic between such hubs takes that route. Their
// coordinates are unreliable because they are based on too few links: two sites that are equally far from
// the launcher may appear close to each other.
func relayed(a, b *Place) (best time.Duration) {
	if len(b.Links) < len(a.Links) {
		a, b = b, a
	}
	if len(a.Links) > fewLinks {
		return 0
	}

	for _, l := range a.Links {
		rest := b.measured(l.ID)
		if d := time.Duration(l.RTT)*time.Microsecond + rest; rest > 0 && (best == 0 || d < best) {
			best = d
		}
	}
	return best
}

// measured returns the round-trip time over the link to a hub, 0 when there is none.
func (p *Place) measured(hub wire.NodeID) time.Duration {
	if len(p.Links) == 0 {
		return 0
	}
	i, found := slices.BinarySearchFunc(p.Links, hub, func(l wire.HubLink, id wire.NodeID) int { return l.ID.Compare(id) })
	if !found {
		return 0
	}
	return time.Duration(p.Links[i].RTT) * time.Microsecond
}

// Choose returns how many of a job's new workers to put at each hub in places, want in total. It
// approximately minimises the mean round-trip time between two workers, including those that the job
// already has at the hubs in existing. It returns nil if the hubs do not have enough free slots.
//
// It first builds a greedy solution around each hub from the nearest hubs. It then improves the best of
// these solutions by moving workers, the move with the largest gain first, until no move helps.
func Choose(places []Place, existing []Place, want int) []int {
	freeWorkers := 0
	for i := range places {
		freeWorkers += places[i].Workers
	}
	if want <= 0 || freeWorkers < want {
		return nil
	}

	best := []int(nil)
	cost := 0.0
	for _, centre := range centres(places, existing, want) {
		s := newPlacement(places, existing, centre, want)
		s.improve()
		if best == nil || s.cost() < cost {
			best = s.counts(len(places))
			cost = s.cost()
		}
	}
	return best
}

// centres returns the indexes in places of up to maxStarts hubs around which a job's workers could be
// placed, best first. A hub is better the closer it is to free slots for want workers and to the job's
// existing workers.
func centres(places, existing []Place, want int) []int {
	type candidate struct {
		at   int
		cost float64
	}

	step := max(1, (len(places)+maxCentres-1)/maxCentres)
	var candidates []candidate
	order := make([]placeDistance, 0, len(places)+1)
	for c := 0; c < len(places); c += step {
		if places[c].Workers == 0 {
			continue
		}
		cost := 0.0
		for i := range existing {
			cost += milliseconds(Between(&places[c], &existing[i])) * float64(existing[i].Workers)
		}
		left := want
		for _, w := range nearest(order, places, c, min(want, len(places))) {
			n := min(left, places[w.place].Workers)
			cost += w.distance * float64(n)
			left -= n
		}
		candidates = append(candidates, candidate{c, cost})
	}

	sort.SliceStable(candidates, func(i, j int) bool { return candidates[i].cost < candidates[j].cost })
	var list []int
	for _, t := range candidates[:min(len(candidates), maxStarts)] {
		list = append(list, t.at)
	}
	return list
}

// A placeDistance is a hub's index in the list of [Place] values, and its round-trip time in milliseconds
// to the hub around which a job's workers are being placed.
type placeDistance struct {
	place    int
	distance float64
}

// nearest returns up to limit hubs that have free slots, sorted by distance from the hub places[centre].
func nearest(buf []placeDistance, places []Place, centre, limit int) []placeDistance {
	list := buf[:0]
	for i := range places {
		if places[i].Workers == 0 {
			continue
		}

		w := placeDistance{i, 0}
		if i != centre {
			w.distance = milliseconds(Between(&places[centre], &places[i]))
		}
		if len(list) == limit {
			if w.distance >= list[limit-1].distance {
				continue
			}
			list = list[:limit-1]
		}

		at, _ := slices.BinarySearchFunc(list, w.distance, func(x placeDistance, far float64) int {
			if x.distance <= far {
				return -1
			}
			return 1
		})
		list = slices.Insert(list, at, w)
	}
	return list
}

// A placement is a candidate assignment of workers to the hubs (places) around one central hub.
type placement struct {
	indexes  []int       // indexes, in the list given to Choose, of the hubs that may get workers
	capacity []int       // number of workers that fit at each hub
	assigned []int       // number of workers assigned to each hub
	distance [][]float64 // distance between each pair of hubs, in milliseconds
	sums     []float64   // total distance from each hub to all of the job's workers, including existing ones
	fixed    []float64   // total distance from each hub to the workers that the job already has
}

func newPlacement(places, existing []Place, centre, want int) *placement {
	s := &placement{}
	freeWorkers := 0
	for k, w := range nearest(nil, places, centre, min(max(want, maxNearby), len(places))) {
		if k >= maxNearby && freeWorkers >= want {
			break
		}
		s.indexes = append(s.indexes, w.place)
		s.capacity = append(s.capacity, places[w.place].Workers)
		freeWorkers += places[w.place].Workers
	}

	n := len(s.indexes)
	s.assigned = make([]int, n)
	s.distance = make([][]float64, n)
	s.sums = make([]float64, n)
	s.fixed = make([]float64, n)
	for i := range s.indexes {
		s.distance[i] = make([]float64, n)
		for j := range i {
			s.distance[i][j] = milliseconds(Between(&places[s.indexes[i]], &places[s.indexes[j]]))
			s.distance[j][i] = s.distance[i][j]
		}
		s.distance[i][i] = milliseconds(vivaldi.SiteDistance)
		for j := range existing {
			s.fixed[i] += milliseconds(Between(&places[s.indexes[i]], &existing[j])) * float64(existing[j].Workers)
		}
	}

	copy(s.sums, s.fixed)
	for i := range s.indexes {
		k := min(want, s.capacity[i])
		want -= k
		s.add(i, k)
	}
	return s
}

func (p *placement) add(i, workers int) {
	p.assigned[i] += workers
	if workers != 0 {
		for j, d := range p.distance[i] {
			p.sums[j] += d * float64(workers)
		}
	}
}

// improve moves workers between hubs until no move reduces the total distance, at most maxSwaps times.
func (p *placement) improve() {
	for range maxSwaps {
		from := -1
		to := -1
		gain := 1e-6
		for i, k := range p.assigned {
			if k == 0 {
				continue
			}
			for j := range p.indexes {
				if p.assigned[j] < p.capacity[j] && j != i {
					if g := p.sums[i] - p.sums[j] + p.distance[i][j] - p.distance[i][i]; g > gain {
						from = i
						to = j
						gain = g
					}
				}
			}
		}

		if from < 0 {
			return
		}
		p.add(from, -1)
		p.add(to, 1)
	}
}

// cost returns the sum of the round-trip times between all pairs of the job's workers, in milliseconds,
// with each pair counted twice.
func (p *placement) cost() float64 {
	sum := 0.0
	for i, k := range p.assigned {
		sum += float64(k) * (p.sums[i] + p.fixed[i])
	}
	return sum
}

func (p *placement) counts(n int) []int {
	out := make([]int, n)
	for i, k := range p.assigned {
		out[p.indexes[i]] = k
	}
	return out
}

// Trim returns how many of a job's workers to remove at each hub in places, so that the number given by
// keep remain and are close together in the network. It removes the workers that are farthest from all
// others.
func Trim(places []Place, keep int) []int {
	drop := make([]int, len(places))
	total := 0
	for i := range places {
		total += places[i].Workers
	}

	sums := make([]float64, len(places))
	for i := range places {
		for j := range places {
			sums[i] += milliseconds(Between(&places[i], &places[j])) * float64(places[j].Workers)
		}
	}

	for ; total > keep; total-- {
		worst := -1
		for i := range places {
			if places[i].Workers > drop[i] && (worst < 0 || sums[i] > sums[worst]) {
				worst = i
			}
		}
		if worst < 0 {
			break
		}

		drop[worst]++
		for i := range places {
			sums[i] -= milliseconds(Between(&places[i], &places[worst]))
		}
	}
	return drop
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
