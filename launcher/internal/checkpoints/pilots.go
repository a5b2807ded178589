package checkpoints

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A pilot announces the checkpoints of its running programs. It retains those of a program that ends while neither the
// launcher nor a hub answers. After each gap in their contact, the Tracker therefore asks the pilot for a list. The pilot
// also retains a last checkpoint that the launcher cannot store; see [Tracker.answerLast].

const (
	minGap    = 4 * time.Second // the shortest interruption after which a pilot may consider the launcher away
	maxAsking = 128             // maximum number of pilots that are asked at a time
)

// Custody says where the checkpoints of a site's pilots have been while the launcher was away.
type Custody struct {
	AtHub  bool // the site has had one hub without interruption
	OnDisk bool // a pilot without a hub writes them to a disk that outlives it for certain, unlike that of an instance

	HasEarlierPilots bool // the launcher has taken over all pilots of its predecessor
}

// A contact is a pilot that may run programs of the job.
type contact struct {
	pilot  wire.Peer
	known  time.Time // until then, the pilot has announced or listed all its checkpoints
	silent bool
	asking bool

	after  uint64            // sequence number of the last checkpoint that the pilot has listed
	listed map[*point]uint32 // those that were accepted, and those that it was told to retain, with their ranks
}

// hasGap reports whether the pilot may have checkpoints that it has not reported.
func (c *contact) hasGap() bool { return wallTime().Sub(c.known) > minGap }

// polls counts the calls of [Tracker.pollPilots], which do not overlap.
type polls struct {
	wanted, begun, ended int
	asks                 int // the requests to pilots that are in progress
}

// pollPilots notes which pilots are in contact, and starts to ask those that have returned.
func (tr *Tracker) pollPilots(ctx context.Context) {
	tr.mu.Lock()
	tr.polls.begun++
	tr.mu.Unlock()

	began := wallTime()
	peers := tr.Peers(ctx)
	peers = slices.DeleteFunc(peers, func(p wire.Peer) bool { return p.Role != wire.RolePilot })
	var silent map[wire.NodeID]bool
	if len(peers) > 0 {
		silent = tr.Silent(ctx, peers)
	}

	// The answers are empty if the job's end has interrupted the poll. A forgotten pilot would be told to delete the only
	// copy of a checkpoint. See TestInterruptedPollForgetsNoNode.
	if ctx.Err() != nil {
		return
	}

	tr.mu.Lock()
	defer tr.mu.Unlock()
	contacts := make(map[wire.NodeID]*contact, len(peers))
	for _, p := range peers {
		c := tr.contacts[p.ID]
		if c == nil {
			if tr.Lease(p.Site) == 0 || tr.isLocal(p.Site) {
				continue
			}
			c = &contact{pilot: p, listed: make(map[*point]uint32)}
		}
		contacts[p.ID] = c

		c.silent = silent[p.ID]
		switch {
		case c.silent:
			c.known = time.Time{}
		case !c.hasGap():
			c.known = began
		case !c.asking:
			c.asking = true
			tr.polls.asks++
			tr.running.Go(func() { tr.askPilot(ctx, c) })
		}
	}
	tr.contacts = contacts
	tr.polls.ended++
}

// askPilot adds the checkpoints that a pilot has retained to the catalog. The next poll asks again if the pilot has not
// answered, or may have more.
func (tr *Tracker) askPilot(ctx context.Context, c *contact) {
	tr.asking <- struct{}{}
	asked := wallTime()
	order := &wire.DepotOrder{Job: tr.Job, Lease: tr.Lease(c.pilot.Site), After: c.after}
	reply, err := tr.Node.Request(ctx, c.pilot.ID, &wire.Replicate{Depot: order}, listTimeout)
	<-tr.asking

	defer tr.change()()
	c.asking = false
	tr.polls.asks--
	if err != nil || tr.contacts[c.pilot.ID] != c {
		return
	}
	if len(reply.Deposits) < wire.MaxDeposited {
		c.known = asked
	}

	maps.DeleteFunc(c.listed, func(p *point, _ uint32) bool { return tr.tickets[p.name.Ticket] != p })
	for _, x := range reply.Deposits {
		c.after = x.Seq
		p := tr.pointOf(c.pilot.Site, x)
		if p == nil {
			tr.dropAt(c.pilot.ID, x.Checkpoint.Version.Ticket)
			continue
		}
		if p.origin.ID.IsZero() {
			p.origin = c.pilot
		}
		c.listed[p] = x.Checkpoint.Of.Rank
	}
}

// awaitPilots waits, for at most listTimeout, until the pilots that are in contact now have listed their checkpoints.
func (tr *Tracker) awaitPilots(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, listTimeout)
	defer cancel()

	done := tr.change()
	wanted := tr.polls.begun + 1
	tr.polls.wanted = wanted
	done()

	haveListed := func() bool {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		return tr.polls.ended >= wanted && tr.polls.asks == 0
	}
	for !haveListed() {
		if !backoff.Sleep(ctx, roundPause) {
			return
		}
	}
}

// awaitSilentPilots waits, for at most listTimeout, until the pilots that have lost their hub have returned and listed their
// checkpoints. A new hub can deliver a pilot's last result first, which ends the job. A pilot that stays away counts as lost.
// See TestRerunGetsCheckpointOfPilot.
func (tr *Tracker) awaitSilentPilots(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, listTimeout)
	defer cancel()
	for len(tr.sitesOfSilentPilots()) > 0 && backoff.Sleep(ctx, roundPause) {
		tr.awaitPilots(ctx)
	}

	sites := tr.sitesOfSilentPilots()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, site := range sites {
		tr.lostPilots[site] = true
	}
}

// sitesOfSilentPilots returns the site of each pilot that may have checkpoints which neither it nor a hub has listed.
func (tr *Tracker) sitesOfSilentPilots() (sites []string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, c := range tr.contacts {
		if tr.mayHaveUnlisted(c) {
			sites = append(sites, c.pilot.Site)
		}
	}
	return sites
}

// mayHaveUnlisted reports whether a pilot may have a checkpoint that neither it nor a hub has listed.
func (tr *Tracker) mayHaveUnlisted(c *contact) bool {
	return c.hasGap() && !tr.Custody(c.pilot.Site).AtHub
}

// mayHaveUnlistedRecord reports whether a pilot may have an unlisted checkpoint on a disk that outlives it.
func (tr *Tracker) mayHaveUnlistedRecord(c *contact) bool {
	return tr.mayHaveUnlisted(c) && tr.Custody(c.pilot.Site).OnDisk
}

// isPollWanted reports whether [Tracker.awaitPilots] waits for the next poll.
func (tr *Tracker) isPollWanted() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.polls.wanted > tr.polls.begun
}

func (tr *Tracker) isFetchingFromPilots() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	isPending := tr.pending()
	for _, c := range tr.contacts {
		if !c.silent && tr.pilotHas(c, isPending) {
			return true
		}
	}
	return false
}

// pilotHas reports whether a pilot has retained a checkpoint that a rank or task would start from, and that matches.
func (tr *Tracker) pilotHas(c *contact, match func(*point) bool) bool {
	if len(c.listed) == 0 {
		return false
	}

	best := tr.best((*point).exists)
	for p, rank := range c.listed {
		if u := tr.units[rank]; u != nil && best(u) == p && match(p) {
			return true
		}
	}
	return false
}

// releasePilots returns the pilots that may delete the checkpoints that they have retained. The others keep theirs, and it
// warns of them.
func (tr *Tracker) releasePilots() (pilots []wire.Peer) {
	for _, c := range tr.contacts {
		if tr.pilotHas(c, func(p *point) bool { return !p.durable() }) {
			text := "a pilot of site " + c.pilot.Site + " has a newer checkpoint than the output directory"
			tr.Emit(record.Warned{Code: record.WarnCheckpointLost, Text: text})
			tr.spared = append(tr.spared, c.pilot.ID)
		} else if c.after > 0 || len(c.listed) > 0 {
			pilots = append(pilots, c.pilot)
		}
	}
	return pilots
}

// notePilotDown records that a pilot has ended, and reports whether it may have had checkpoints that it has not reported.
func (tr *Tracker) notePilotDown(p wire.Peer) (hadGap bool) {
	c := tr.contacts[p.ID]
	delete(tr.contacts, p.ID)
	if c == nil || !c.hasGap() {
		return false
	}
	tr.lostPilots[p.Site] = true
	return true
}

// noteInheritedLosses assumes that a site has lost a pilot before this launcher took over, unless the site knows better.
// An empty name stands for all sites. See TestAttachReportsNoLossOfCheckpoint.
func (tr *Tracker) noteInheritedLosses(name string) {
	for site := range tr.inherited {
		if name != "" && name != site {
			continue
		}

		delete(tr.inherited, site)
		if !tr.Custody(site).HasEarlierPilots {
			tr.lostPilots[site] = true
		}
	}
}

// warnOfLostPilots warns if pilots have ended out of contact at a site that had no lasting place for their checkpoints. An
// empty name stands for all sites. See TestCheckpointLostWithPilotIsReported.
func (tr *Tracker) warnOfLostPilots(name string) {
	for site := range tr.lostPilots {
		if name != "" && name != site {
			continue
		}

		delete(tr.lostPilots, site)
		if c := tr.Custody(site); !c.AtHub && !c.OnDisk {
			text := "a program whose pilot has ended while this machine was away may continue from an older checkpoint, or from the beginning, " +
				"because the site had neither a hub nor a shared directory for the newer ones"
			tr.Emit(record.Warned{Site: site, Code: record.WarnCheckpointLost, Text: text})
		}
	}
}

// hasFoundNothing reports whether the disk of a rank's ended pilot should have had its newest checkpoint, and no hub has
// found p there. See TestCheckpointLostWithHostIsReported.
func (tr *Tracker) hasFoundNothing(rank uint32, p *point) bool {
	c := tr.Custody(tr.runners[rank].site)
	reliedOnDisk := c.OnDisk && !c.AtHub
	return reliedOnDisk && !p.atHub()
}
