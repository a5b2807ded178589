package roster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// fanout is the number of pilots of one site to which the primary, or a relay, sends the table.
	fanout = 8
	// maxEntryBytes limits the data that a relay may send for each rank before the signature is checked.
	maxEntryBytes = 1024
	// referralInterval is the minimum time between two referrals to one pilot.
	referralInterval = time.Second
	// relayTimeout is how long a pilot waits for a version of the table that a referral has announced. It must
	// exceed maxPause. Its sum with referralInterval must be less than lateTimeout.
	relayTimeout = 3 * time.Second
	// firstTableTimeout replaces relayTimeout while a pilot has no table, and so runs no worker. The pilot and
	// all relays above it may still have to connect.
	firstTableTimeout = 10 * time.Second
)

var errRelayFailed = errors.New("the relay did not deliver the table")

// A referral directs a pilot to a relay, which is another pilot that forwards the table. The primary repeats
// the referral when a newer table is required, so that the pilot notices if the relay hangs.
type referral struct {
	Relay   wire.NodeID                 `cbor:"1,keyasint"`
	Hub     wire.NodeID                 `cbor:"2,keyasint,omitzero"` // the relay's hub
	Key     [ed25519.PublicKeySize]byte `cbor:"3,keyasint"`          // verifies the signatures of tables
	Version uint64                      `cbor:"4,keyasint"`          // the pilot needs at least this version of the table
	Size    uint32                      `cbor:"5,keyasint"`          // number of ranks in the job
}

// A follower is the primary's record of one pilot's stream. The followers of a site form trees.
type follower struct {
	pilot    *Pilot
	ctx      context.Context // ends with the stream
	cancel   context.CancelFunc
	relay    *follower // nil if the primary sends the table itself
	children int       // number of followers whose relay this is; guarded by source.mu
}

// addFollower places a pilot in a tree of its site. If direct is set, the pilot gets no relay.
func (src *source) addFollower(ctx context.Context, node wire.NodeID, direct bool) *follower {
	src.mu.Lock()
	defer src.mu.Unlock()
	f := &follower{pilot: src.pilots[node]}
	f.ctx, f.cancel = context.WithCancel(ctx)
	site := src.followers[f.pilot.Site]
	if !direct && len(site) >= fanout {
		i := slices.IndexFunc(site, func(relay *follower) bool { return relay.children < fanout && relay.canServe(node) })
		if i >= 0 {
			f.relay = site[i]
			f.relay.children++
		}
	}
	src.followers[f.pilot.Site] = append(site, f)
	return f
}

// canServe reports whether the streams between the primary and f are open, and none belongs to node. The
// primary may still have an old stream of a pilot that has reconnected.
func (f *follower) canServe(node wire.NodeID) bool {
	if f == nil {
		return true
	}
	return f.ctx.Err() == nil && f.pilot.Node != node && f.relay.canServe(node)
}

func (src *source) removeFollower(f *follower) {
	f.cancel()
	src.mu.Lock()
	defer src.mu.Unlock()
	if f.relay != nil {
		f.relay.children--
	}
	src.followers[f.pilot.Site] = slices.DeleteFunc(src.followers[f.pilot.Site], func(other *follower) bool { return other == f })
}

// dismissRelay ends a pilot's stream if the pilot is a relay. The pilots below it then reconnect, and get other
// relays. src.mu must be held.
func (src *source) dismissRelay(p *Pilot) {
	for _, f := range src.followers[p.Site] {
		if f.pilot.Node == p.Node && f.children > 0 {
			f.cancel()
		}
	}
}

// refer writes referrals to a follower, until its stream or that of its relay ends.
func (src *source) refer(f *follower, w io.Writer) {
	defer context.AfterFunc(f.relay.ctx, f.cancel)()
	r := &referral{Relay: f.relay.pilot.Node, Hub: f.relay.pilot.Hub}
	copy(r.Key[:], src.key().Public().(ed25519.PublicKey))
	for f.ctx.Err() == nil {
		t, changed := src.Table()
		if !f.relay.canServe(f.pilot.Node) { // the pilot would wait for a lost relay to deliver this table
			return
		}
		if t.required > r.Version {
			r.Size = uint32(t.Size())
			r.Version = t.required
			if wire.WriteValue(w, update{Referral: r}) != nil {
				return
			}
		}
		backoff.Sleep(f.ctx, referralInterval)
		select {
		case <-changed:
		case <-f.ctx.Done():
		}
	}
}

// mayRelayTo reports whether a peer is another pilot of the job at this pilot's site. It waits for
// the table to list the peer.
func (src *source) mayRelayTo(ctx context.Context, peer transport.Peer) bool {
	var self *Pilot
	ctx, cancel := context.WithTimeout(ctx, firstTableTimeout)
	defer cancel()
	_, err := src.Wait(ctx, func(t *Table) bool {
		self = t.pilot(src.ep.ID())
		return self != nil && t.pilot(peer.ID) != nil
	})
	return err == nil && self.Site == peer.Site
}

// followRelay receives the table from the relay that a referral names. It returns errRelayFailed if the relay
// does not deliver the versions that the primary announces, and nil if the primary's stream ends.
func (src *source) followRelay(ctx context.Context, primary io.Reader, first referral) error {
	var receiving sync.WaitGroup
	defer receiving.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	receiving.Go(func() {
		defer cancel()
		src.receiveRelayed(ctx, first)
	})

	for u := (update{Referral: &first}); u.Referral != nil; {
		timeout := relayTimeout
		if t, _ := src.Table(); t.Network == "" {
			timeout = firstTableTimeout
		}

		waitCtx, stop := context.WithTimeout(ctx, timeout)
		_, err := src.Wait(waitCtx, func(t *Table) bool { return t.signer == first.Key && t.version >= u.Referral.Version })
		stop()
		if err != nil {
			return errRelayFailed
		}

		u = update{}
		if wire.ReadValue(primary, 0, &u) != nil {
			break
		}
	}
	return nil
}

// receiveRelayed applies the tables that a relay sends, until its stream fails or a signature is invalid.
func (src *source) receiveRelayed(ctx context.Context, r referral) {
	if !r.Hub.IsZero() {
		src.ep.SetHubs(r.Relay, []wire.NodeID{r.Hub})
	}
	src.ep.Approach(ctx, r.Relay, directWait)

	s, err := transport.Send(ctx, src.ep, r.Relay, wire.StreamRoster, &hello{Job: src.id})
	if err != nil {
		return
	}
	defer s.Reset()
	defer context.AfterFunc(ctx, s.Reset)()

	for t := new(Table); ; {
		t, _ = readTable(io.LimitReader(s, wire.MaxFrame+int64(r.Size)*maxEntryBytes), s, t, r.Size)
		if t == nil || !ed25519.Verify(r.Key[:], t.digest(), t.signature()) {
			return
		}

		// Skip older tables, which could revive a lost worker.
		t.signer = r.Key
		current, _ := src.Table()
		older := t.version < r.Version || (current.signer == t.signer && t.version < current.version)
		if !older {
			src.install(t)
		}
	}
}
