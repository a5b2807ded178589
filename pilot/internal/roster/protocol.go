package roster

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxEntries = 256 // maximum number of workers listed in one update message

	// The pause between updates is proportional to the cost of building one for every pilot, so that in a
	// large job each update covers many changes. New workers have to wait for the next update.
	pausePerPilot = time.Millisecond
	pausePerRank  = 2 * time.Microsecond // per rank and pilot
	maxPause      = 2 * time.Second
)

// followBackoff paces the attempts to open the stream on which the job's primary sends the worker locations.
var followBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 3 * time.Second}

type hello struct {
	Job     wire.JobID `cbor:"1,keyasint"`
	Address string     `cbor:"2,keyasint"`
	Port    uint16     `cbor:"3,keyasint"`
	Host    string     `cbor:"4,keyasint"`           // the pilot's host name, which the job's primary may not know yet when it assigns the workers
	Direct  bool       `cbor:"5,keyasint,omitempty"` // the pilot's relay has failed, so the primary must send the table itself
}

type update struct {
	Network wire.Network `cbor:"1,keyasint"`
	Size    uint32       `cbor:"2,keyasint"`
	Entries []entry      `cbor:"3,keyasint"`
	More    bool         `cbor:"4,keyasint,omitempty"` // the list of entries continues in the next update message

	// Version and Signature belong to the table that results from the update. Guests get neither.
	Version   uint64 `cbor:"5,keyasint,omitempty"`
	Signature []byte `cbor:"6,keyasint,omitempty"`

	Referral *referral `cbor:"7,keyasint,omitempty"` // if set, all other fields are empty
}

type entry struct {
	_       struct{} `cbor:",toarray"`
	Rank    uint32
	Attempt uint32
	State   State
	Pilot   *Pilot // nil means the pilot of the previous entry
}

// Serve sends a pilot the table of worker locations of a job, and then each change of the table. The job's
// primary may refer the pilot to a relay instead.
func (n *Node) Serve(ctx context.Context, s *transport.Stream, h *hello) {
	var reading sync.WaitGroup
	defer reading.Wait()
	defer s.Reset()
	j, peer := n.Job(h.Job), s.Peer()
	if j == nil {
		return
	}

	src := j.currentSource()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(src.ctx, s.Reset)()
	reading.Go(func() {
		defer cancel()
		_, _ = s.Read(make([]byte, 1)) // blocks until the stream ends
	})

	if src.primary != j.Self() {
		forRelay := h.Address == "" // otherwise the peer takes this node for the primary
		if forRelay && src.mayRelayTo(ctx, peer) {
			src.send(ctx, s, false)
		}
		return
	}

	if !src.recordHello(peer.ID, *h) {
		return
	}
	toGuest := wire.IsGuest(peer.Site)
	f := src.addFollower(ctx, peer.ID, h.Direct || toGuest)
	defer src.removeFollower(f)
	if f.relay != nil {
		src.refer(f, s)
	} else {
		src.send(f.ctx, s, toGuest)
	}
}

// recordHello records the address, port and host name that a pilot reports. It returns false if the address is
// invalid or the pilot was never granted a worker.
func (src *source) recordHello(node wire.NodeID, h hello) (known bool) {
	if !isAddress(h.Address) {
		return false
	}
	src.change(func() bool {
		old := src.pilots[node]
		known = old != nil
		if !known || old.Address != "" {
			return false
		}
		p := *old
		p.Address, p.Port, p.Host = h.Address, h.Port, cmp.Or(p.Host, hostName(wire.Clip(h.Host, wire.MaxName)))
		src.pilots[node] = &p
		for i := range src.members {
			if src.members[i].Pilot == old {
				src.members[i].Pilot = &p
			}
		}
		return true
	})
	return known
}

// send writes the table, and then each change of it, until ctx ends. A guest gets no addresses.
func (src *source) send(ctx context.Context, w io.Writer, toGuest bool) {
	sentTable := new(Table)
	for {
		t, changed := src.Table()
		if t != sentTable && t.Network != "" {
			if writeTable(w, sentTable, t, toGuest) != nil {
				return
			}
			sentTable = t
		}
		backoff.Sleep(ctx, src.betweenUpdates())
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// writeTable writes the updates that turn the table old into t.
func writeTable(w io.Writer, old, t *Table, toGuest bool) error {
	list := difference(old, t)
	u := update{Network: t.Network, Size: uint32(len(t.Members)), More: true}
	if toGuest {
		hideAddresses(list)
		u.More = len(list) > 0 // without a version, an empty update has no information
	} else {
		u.Version, u.Signature = t.version, t.signature()
	}
	for u.More {
		n := min(len(list), maxEntries)
		u.Entries, list = list[:n], list[n:]
		u.More = len(list) > 0
		if err := wire.WriteValue(w, u); err != nil {
			return err
		}
	}
	return nil
}

// hideAddresses removes the addresses that pilots have in the networks of their sites. The job's private
// network does not use them.
func hideAddresses(list []entry) {
	for i, e := range list {
		if e.Pilot != nil && e.Pilot.Address != "" {
			hidden := *e.Pilot
			hidden.Address = netip.IPv4Unspecified().String()
			list[i].Pilot = &hidden
		}
	}
}

// betweenUpdates returns the pause after an update. A relay needs none, because the primary has paced the
// updates.
func (src *source) betweenUpdates() time.Duration {
	src.mu.Lock()
	defer src.mu.Unlock()
	if src.received != nil {
		return 0
	}
	return min(time.Duration(len(src.pilots))*(pausePerPilot+time.Duration(len(src.members))*pausePerRank), maxPause)
}

// difference returns the entries that have changed between two tables.
func difference(from, to *Table) (list []entry) {
	var last *Pilot
	for rank, m := range to.Members {
		if m.State == Waiting || rank < len(from.Members) && m == from.Members[rank] {
			continue
		}
		e := entry{Rank: uint32(rank), Attempt: m.Attempt, State: m.State}
		if m.Pilot != last {
			e.Pilot, last = m.Pilot, m.Pilot
		}
		list = append(list, e)
	}
	return list
}

// hello returns this pilot's first message to the primary of j.
func (n *Node) hello(j *Roster) hello {
	h := hello{Job: j.id, Address: netip.IPv4Unspecified().String(), Host: wire.Clip(n.Host, wire.MaxName)}
	if !n.Private {
		h.Address = ownAddress(j.ep).String()
		h.Port = freePort()
	}
	return h
}

// follow reports this pilot's address to the primary, and keeps the table equal to the primary's until the
// source is closed.
func (src *source) follow(h hello) {
	ctx, primary := src.ctx, src.primary
	if primary == src.ep.ID() {
		if _, err := src.Wait(ctx, func(t *Table) bool { return t.pilot(primary) != nil }); err == nil {
			src.recordHello(primary, h)
		}
		return
	}

	for wait := followBackoff.First; ctx.Err() == nil; wait = followBackoff.Next(wait) {
		s, err := transport.Send(ctx, src.ep, primary, wire.StreamRoster, &h)
		if err == nil {
			opened := time.Now()
			stop := context.AfterFunc(ctx, s.Reset)
			h.Direct = errors.Is(src.receive(ctx, s), errRelayFailed)
			stop()
			s.Reset()
			if h.Direct {
				continue
			}
			if time.Since(opened) > followBackoff.Max {
				wait = followBackoff.First
			}
		}
		backoff.Sleep(ctx, wait)
	}
}

// receive handles the primary's updates until its stream ends or an update is invalid. The only error is
// errRelayFailed.
func (src *source) receive(ctx context.Context, primary io.Reader) error {
	t, referred := readTable(primary, new(Table), wire.MaxRanks)
	if referred != nil {
		return src.followRelay(ctx, primary, *referred)
	}
	for t != nil {
		src.install(t)
		t, _ = readTable(primary, t, wire.MaxRanks)
	}
	return nil
}

// readTable reads either the updates for the table that follows old, or a referral. Both results are nil if
// the stream ends, an update is invalid, or the table has more than maxSize ranks.
func readTable(r io.Reader, old *Table, maxSize uint32) (*Table, *referral) {
	var list []entry
	u := update{More: true}
	for u.More {
		u = update{}
		if wire.ReadValue(r, 0, &u) != nil {
			return nil, nil
		}
		if u.Referral != nil {
			return nil, u.Referral
		}
		list = append(list, u.Entries...)
		knownNetwork := u.Network == wire.NetworkHost || u.Network == wire.NetworkJob
		if !knownNetwork || u.Size > maxSize || len(list) > int(u.Size) {
			return nil, nil
		}
	}

	members := grow(slices.Clone(old.Members), int(u.Size))
	var p *Pilot
	for _, e := range list {
		p = cmp.Or(e.Pilot, p)
		if e.Pilot != nil && !e.Pilot.isWellFormed() {
			return nil, nil
		}
		if p == nil || e.Rank >= u.Size || e.State > Lost {
			return nil, nil
		}
		members[e.Rank] = Member{e.Attempt, e.State, p}
	}
	return &Table{Network: u.Network, Members: members, version: u.Version, signature: func() []byte { return u.Signature }}, nil
}
