package flood

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits that bound the run time of Choose to tens of milliseconds for 64 workers among thousands of hubs.
const (
	maxCentres = 512 // hubs tried as the centre of a placement of workers
	maxStarts  = 8   // number of initial placements, the best ones, that are then improved
	maxNearby  = 128 // hubs near the centre to which an improvement may move workers
	maxSwaps   = 256 // moves of one worker to another hub, for each initial placement
)

// unknownRTT is the assumed round-trip time to a hub without a network coordinate.
const unknownRTT = 500 * time.Millisecond

// A Place is a hub with its pilots. Depending on its use, Workers is the number of workers that fit there
// or that run there.
type Place struct {
	Hub        wire.NodeID
	Site       string
	Coordinate *wire.Coordinate // the hub's network coordinate; nil if unknown
	Links      []wire.HubLink   // measured links to other hubs, sorted by ID
	Workers    int
}

// Between estimates the round-trip time between a worker at hub a and a worker at hub b.
func Between(a, b *Place) time.Duration {
	switch {
	case a.Hub == b.Hub || a.Site != "" && a.Site == b.Site:
		return vivaldi.SiteDistance
	}
	d := a.measured(b.Hub)
	if d == 0 {
		d = relayed(a, b)
	}
	if d > 0 {
		return d + vivaldi.SiteDistance // add the path to the hubs, so two sites are never closer than one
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

// Choose returns how many workers to put at each place, want in total. It approximately minimises the mean
// round-trip time between two workers, including the job's workers at the places in existing. It returns
// nil if the places do not have enough room.
//
// It first builds a greedy solution around each place from the nearest places. It then improves the best
// of these by moving workers, the move with the largest gain first, until no move helps.
func Choose(places []Place, existing []Place, want int) []int {
	freeWorkers := 0
	for i := range places {
		freeWorkers += places[i].Workers
	}
	if want <= 0 || freeWorkers < want {
		return nil
	}
	best, cost := []int(nil), 0.0
	for _, centre := range centres(places, existing, want) {
		s := newPlacement(places, existing, centre, want)
		s.improve()
		if best == nil || s.cost() < cost {
			best, cost = s.counts(len(places)), s.cost()
		}
	}
	return best
}

// centres returns the indexes of up to maxStarts places, best first. A place is better the closer the
// nearest want workers and the existing workers are to it.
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

// A placeDistance is the index of a [Place] and its distance from the centre of a placement, in
// milliseconds.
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
	indexes  []int       // indexes of the hubs that the placement may use, in the list given to Choose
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
	s.assigned, s.distance, s.sums, s.fixed = make([]int, n), make([][]float64, n), make([]float64, n), make([]float64, n)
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

func (s *placement) add(i, workers int) {
	s.assigned[i] += workers
	if workers != 0 {
		for j, d := range s.distance[i] {
			s.sums[j] += d * float64(workers)
		}
	}
}

// improve moves workers between hubs until no move reduces the total distance, at most maxSwaps times.
func (s *placement) improve() {
	for range maxSwaps {
		from, to, gain := -1, -1, 1e-6
		for i, k := range s.assigned {
			if k == 0 {
				continue
			}
			for j := range s.indexes {
				if s.assigned[j] < s.capacity[j] && j != i {
					if g := s.sums[i] - s.sums[j] + s.distance[i][j] - s.distance[i][i]; g > gain {
						from, to, gain = i, j, g
					}
				}
			}
		}
		if from < 0 {
			return
		}
		s.add(from, -1)
		s.add(to, 1)
	}
}

// cost returns the sum of the distances of all pairs of workers, each counted twice.
func (s *placement) cost() float64 {
	sum := 0.0
	for i, k := range s.assigned {
		sum += float64(k) * (s.sums[i] + s.fixed[i])
	}
	return sum
}

func (s *placement) counts(n int) []int {
	out := make([]int, n)
	for i, k := range s.assigned {
		out[s.indexes[i]] = k
	}
	return out
}

// Trim returns how many workers to remove at each place so that keep workers remain, close together. It
// removes the workers that are farthest from all others.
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
