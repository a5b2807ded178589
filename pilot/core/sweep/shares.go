package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Shares is the part of a [Dispatcher] that divides the tasks among the sites, for the time when the launcher is
// offline.
type Shares struct {
	*state
	divided bool // Partitions has been called
	moved   int  // tasks assigned since the last call of Partitions
	long    bool // some of those tasks may take longer than a heartbeat interval

	names, near []string // the arguments of the last call of Partitions
	overlaps    bool     // see [Shares.TakeOverlap]

	withheldUntil map[uint16]mono.Instant // by the result of groupOf
	forPilots     pending                 // among the withheld tasks, those that a silent pilot may have
	placed        pending                 // the tasks that were in the share of a site that has answered this launcher
	unplaced      pending                 // among the withheld tasks, those of the group anySite
	givenAt       map[string][]wire.Range // by site, the tasks that its manager has last listed
	awaited       map[wire.NodeID]bool    // the silent pilots for which tasks are withheld
	awaitNewUntil mono.Instant            // until then, a pilot that becomes silent is added to awaited
}

func newShares(s *state) *Shares {
	return &Shares{
		state:         s,
		withheldUntil: make(map[uint16]mono.Instant),
		forPilots:     newPending(len(s.tasks)),
		placed:        newPending(len(s.tasks)),
		unplaced:      newPending(len(s.tasks)),
		givenAt:       make(map[string][]wire.Range),
	}
}

// assigned records that p has got the tasks of batch b.
func (sh *Shares) assigned(p *pilot, b wire.Batch) {
	mayBeLong := p.pace == 0 || p.pace > sh.spec.Beat
	for _, r := range b.Ranges {
		sh.moved += int(r.Count)
		sh.long = sh.long || mayBeLong
	}

	site := sh.sites[p.id]
	if !mayBeLong || slices.Contains(sh.near, site) {
		return
	}
	for _, r := range b.Ranges {
		sh.each(r, func(i uint32) {
			partition := sh.tasks[i].partition
			sh.overlaps = sh.overlaps || (partition != noPartition && sh.names[partition-1] != site)
		})
	}
}

// TakeOverlap reports whether a long task has been assigned, since the last call, to one site while another has it in its
// partition. Both would run it if the launcher left before it has sent new partitions.
func (sh *Shares) TakeOverlap() bool {
	overlaps := sh.overlaps
	sh.overlaps = false
	return overlaps
}

// Partitions divides the unfinished tasks among the named sites, which must be in the same order in every
// call. Each site gets the tasks that its pilots already have, plus a part of the free tasks in proportion
// to its weight. Pilots of the sites in near stop together with the launcher, so their tasks count as
// free.
func (sh *Shares) Partitions(names []string, weights []int, near []string) [][]wire.Range {
	sh.divided = true
	sh.names = names
	sh.near = near
	sh.moved = 0
	sh.long = false
	shares := make([][]wire.Range, len(weights))
	if !sh.stopped.IsZero() {
		return shares
	}

	for i, site := range names {
		sh.keepGiven(site, uint16(i+1))
	}

	const stopsWithLauncher = -2
	sites := make([]int, len(sh.pilots))
	free := sh.waiting()
	for i, p := range sh.pilots {
		sites[i] = slices.Index(names, sh.sites[p.id])
		if slices.Contains(near, sh.sites[p.id]) {
			sites[i] = stopsWithLauncher
			free += p.assigned
		}
	}

	// A task stays in its site's share if there is room, because its input files may already be at that
	// site.
	room := Divide(free, weights)
	for i := len(sh.tasks) - 1; i >= 0; i-- {
		switch t := &sh.tasks[i]; {
		case sh.withheld.has(uint32(i)): // a withheld task stays in its partition
		case t.state == taskAssigned && sites[t.pilot] != stopsWithLauncher:
			t.partition = uint16(sites[t.pilot] + 1)
		case t.state != taskAssigned && t.state != taskWaiting:
			t.partition = 0
		case t.cancelled: // it is in no share, but its site may have finished it, so it is withheld if that site is silent
		case t.partition > 0 && room[t.partition-1] > 0:
			room[t.partition-1]--
		default:
			t.partition = 0
		}
	}

	next := len(sh.tasks) - 1
	for site, n := range room {
		for ; n > 0 && next >= 0; next-- {
			t := &sh.tasks[next]
			isFree := t.state == taskWaiting || (t.state == taskAssigned && sites[t.pilot] == stopsWithLauncher)
			mayStart := !t.cancelled && !sh.withheld.has(uint32(next))
			if isFree && mayStart && t.partition == 0 {
				t.partition = uint16(site + 1)
				n--
			}
		}
	}

	for i := range sh.tasks {
		if s := sh.tasks[i].partition; s > 0 && !sh.tasks[i].cancelled {
			shares[s-1] = appendIndex(shares[s-1], uint32(i))
		}
	}
	return shares
}

// Assigned returns those tasks of a partition that pilots have, or may have. They include the tasks that a manager has
// lent, which its successor would otherwise start before it hears from the borrower. See TestSuccessorSkipsLentTask.
func (sh *Shares) Assigned(partition []wire.Range) (list []wire.Range) {
	for _, r := range partition {
		sh.each(r, func(i uint32) {
			isLent := sh.tasks[i].state == taskExcluded
			isWithheld := sh.withheld.has(i) && sh.forPilots.has(i)
			if sh.tasks[i].state == taskAssigned || isLent || isWithheld {
				list = appendIndex(list, i)
			}
		})
	}
	return list
}

// Assignees returns the value of [wire.Appointment.Assignees].
func (sh *Shares) Assignees() (ids []wire.NodeID) {
	if sh.withheld.n > 0 {
		return nil // any node may have those tasks
	}

	for _, p := range sh.active {
		if p.assigned > 0 {
			ids = append(ids, p.id)
		}
	}
	if len(ids) > wire.MaxAssignees {
		return nil
	}
	return ids
}

// LeftFor returns those tasks of a manager's partition that its successor must know of. It omits the finished tasks whose
// results another node or a borrower stores, because the successor may never hear from that node.
func (d *Dispatcher) LeftFor(successor wire.NodeID, partition []wire.Range) (list []wire.Range) {
	p := d.index[successor]
	finishedLoans := d.Loans.finished()
	for _, r := range partition {
		d.each(r, func(i uint32) {
			t := &d.tasks[i]
			isOwn := p != nil && t.holder == p.index+1
			isFinished := t.state == taskDone || finishedLoans.has(i)
			if t.cancelled {
				return
			}
			if !isFinished || isOwn {
				list = appendIndex(list, i)
			}
		})
	}
	return list
}

// Stale reports whether many tasks, or long ones, were assigned since the last call of [Shares.Partitions]. If contact
// is lost before the managers learn of them, those tasks may run twice.
func (sh *Shares) Stale() bool { return sh.long || sh.moved > sh.slots+sh.left/20 }

// FailsLeft returns how many more tasks may fail; 0 means no limit.
func (sh *Shares) FailsLeft() int {
	if sh.spec.MaxFails == 0 {
		return 0
	}
	return max(1, sh.spec.MaxFails-sh.fails)
}

// Divide splits a number in proportion to weights. A weight of 0 gets nothing.
func Divide(n int, weights []int) []int {
	sum := 0
	for _, w := range weights {
		sum += w
	}
	parts := make([]int, len(weights))
	for i, w := range weights {
		if w > 0 {
			parts[i] = (n*w + sum/2) / sum
			n = n - parts[i]
			sum = sum - w
		}
	}
	return parts
}
