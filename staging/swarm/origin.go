package swarm

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// An origin is the state of one file set's distribution, on the node that has the original files.
type origin struct {
	job    *offeredJob
	set    *staging.Set
	pieces []piece

	mu      sync.Mutex
	seeders map[string]*picker.Seeder // by site name, records which data was already sent: one for each site that sends nothing to other sites (it pays for outgoing traffic, or is this node's own site); the key "" is for all other sites
	tracker *picker.Tracker
	members map[wire.NodeID]*tracked
}

// tracked is the stream on which a pilot reports its download progress and receives its list of peers. The
// pilot is assigned to others as a peer for as long as its newest such stream is open.
type tracked struct {
	stream  staging.Stream
	changed chan struct{} // signals that the pilot's list of neighbours has changed
	missing atomic.Int64
}

func newOrigin(j *offeredJob, set *staging.Set) *origin {
	pieces := splitPieces(set.All(), set.Size())
	var sites []wire.SiteRate
	for _, l := range j.sites {
		sites = append(sites, l.SiteRate)
	}
	return &origin{job: j, set: set, pieces: pieces, seeders: make(map[string]*picker.Seeder), tracker: picker.NewTracker(newRand(), len(pieces), sites...), members: make(map[wire.NodeID]*tracked)}
}

func (o *origin) have() (picker.Bits, <-chan struct{}) { return picker.All(len(o.pieces)), nil }

// choose returns the index of the piece of the file set to send, for a request from a pilot at the given
// site.
func (o *origin) choose(site string, asked wire.PieceWanted) int {
	switch {
	case wire.IsGuest(site): // other sites do not get the pieces that were sent to guests
		site = wire.AllGuests
	case !o.job.sites[site].Metered:
		site = ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.seeders[site] == nil {
		o.seeders[site] = picker.NewSeeder(len(o.pieces))
	}
	return o.seeders[site].Answer(asked)
}

// track sends a downloading pilot each new list of its peers, and receives its progress reports.
func (o *origin) track(ctx context.Context, s staging.Stream, member wire.Neighbour, granted func() bool) error {
	t := &tracked{stream: s, changed: make(chan struct{}, 1)}
	o.join(member, t)
	defer o.leave(member.ID, t)

	g, ctx := errgroup.WithContext(ctx)
	w := staging.Watch(ctx, s, idleTimeout)
	defer w.Stop()

	g.Go(func() error {
		for {
			status, err := read[*wire.SwarmStatus](s)
			if err != nil {
				return err
			}
			o.count(member.Site, status.From)
			t.missing.Store(min(status.Missing, o.set.Size()))
			switch {
			case status.Missing == 0: // the pilot has the whole file set: it still serves others, but sends no more reports
				w.Pause()
			case granted():
				w.Touch()
			default:
				return staging.ErrNotHeld
			}
		}
	})

	g.Go(func() error {
		for {
			select {
			case <-t.changed:
			case <-ctx.Done():
			}
			o.mu.Lock()
			roster := o.tracker.Roster(member.ID)
			o.mu.Unlock()
			if ctx.Err() != nil { // send no new list of peers, so that the pilots keep exchanging files when this node leaves
				return ctx.Err()
			}
			if err := wire.WriteFrame(s, roster); err != nil {
				return err
			}
		}
	})

	return g.Wait()
}

func (o *origin) count(to string, from []wire.Traffic) {
	for _, t := range from {
		if _, known := o.job.sites[account(t.Site)]; known {
			c := o.job.counter(t.Site, to)
			c.content.Add(t.Content)
			c.bytes.Add(t.Bytes)
		}
	}
}

func (o *origin) join(member wire.Neighbour, t *tracked) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old := o.members[member.ID]; old != nil {
		old.stream.Close()
	}
	o.members[member.ID] = t
	o.tracker.Join(member)
	o.notify()
}

func (o *origin) leave(id wire.NodeID, t *tracked) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.members[id] == t {
		delete(o.members, id)
		o.tracker.Leave(id)
		o.notify()
	}
}

// notify triggers the sending of the lists of neighbours that have changed. The caller must hold o.mu.
func (o *origin) notify() {
	for _, id := range o.tracker.Changed() {
		select {
		case o.members[id].changed <- struct{}{}:
		default:
		}
	}
}

// addMissing adds the number of bytes that each downloading pilot still lacks to that pilot's entry in the
// map missing.
func (o *origin) addMissing(missing map[wire.NodeID]int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, t := range o.members {
		if n := t.missing.Load(); n > 0 {
			missing[id] += n
		}
	}
}

func (o *origin) tracks(id wire.NodeID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.members[id] != nil
}
