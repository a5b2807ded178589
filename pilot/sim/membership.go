package sim

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MembershipTimes holds the time that each kind of membership event took to reach the last of a job's
// workers.
type MembershipTimes struct {
	Joined     time.Duration // time for the join events, when all workers join at once
	WorkerDied time.Duration
	NodeDied   time.Duration // time for the death events, when a node dies with all its workers
}

// RunMembership measures how fast membership events reach a job's workers at ten sites that are 10 to 100
// ms from the launcher. Each site has the given number of pilots, with 50 workers each.
func RunMembership(seed uint64, pilots int) (times MembershipTimes, err error) {
	const slots = 50
	var sites []Site
	for i := range 10 {
		sites = append(sites, Site{Name: fmt.Sprint("site", i), Pilots: pilots, Slots: slots, RTT: time.Duration(i+1) * 10 * time.Millisecond})
	}
	s, err := NewSession(seed, sites, nil)
	if err != nil {
		return times, err
	}

	size := len(sites) * pilots * slots
	var all []*Process

	// await stores in took the time until every live member has received count events of a kind, and then
	// calls then.
	await := func(kind wire.MembershipKind, count int, took *time.Duration, then func()) {
		began := s.Now()
		last := len(s.events)
		missing := 0
		for _, p := range all {
			if !p.Alive() {
				continue
			}
			missing++
			p.OnEvents = func(int, []wire.MembershipEvent) {
				for ; count > 0 && last < len(s.events); last++ {
					if s.events[last].Kind == kind {
						count--
					}
				}
				if count > 0 || p.received < last {
					return
				}
				p.OnEvents = nil
				missing--
				if missing == 0 {
					*took = s.Now().Sub(began)
					s.After(time.Second, then)
				}
			}
		}
	}

	end := func() {
		for _, p := range all {
			p.Exit(0)
		}
	}
	killNode := func() {
		at := s.pilots[s.w.pilots()[len(sites)*pilots-2]].processes
		s.w.crash(at[0].node, true)
		await(wire.MemberDied, slots, &times.NodeDied, end)
	}
	killWorker := func() {
		s.pilots[s.w.pilots()[len(sites)*pilots-1]].processes[0].Exit(1)
		await(wire.MemberDied, 1, &times.WorkerDied, killNode)
	}

	r := s.Run(size, 2*time.Minute, func(p *Process) {
		if len(all) == size { // this process replaces one that died
			p.Exit(0)
			return
		}
		all = append(all, p)
		if len(all) == size {
			await(wire.MemberJoined, size, &times.Joined, killWorker)
			for _, p := range all {
				p.Ask(wire.MembershipEvent{Kind: wire.MemberJoined, Host: fmt.Sprint("worker-", p.Member.Rank), Data: "40000"}, nil)
			}
		}
	})

	if len(r.Violations) > 0 {
		return times, fmt.Errorf("seed %d: %s", seed, r.Violations[0])
	}
	return times, nil
}
