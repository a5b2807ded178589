package roster

import (
	"cmp"
	"context"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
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

// followBackoff paces the attempts to open the stream on which the job's managing node sends the worker
// locations.
var followBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 3 * time.Second}

type hello struct {
	Job     wire.JobID `cbor:"1,keyasint"`
	Address string     `cbor:"2,keyasint"`
	Port    uint16     `cbor:"3,keyasint"`
	Host    string     `cbor:"4,keyasint"` // the pilot's host name, which the job's managing node may not know yet when it assigns the workers
}

type update struct {
	Network wire.Network `cbor:"1,keyasint"`
	Size    uint32       `cbor:"2,keyasint"`
	Entries []entry      `cbor:"3,keyasint"`
	More    bool         `cbor:"4,keyasint,omitempty"` // the list of entries continues in the next update message
}

type entry struct {
	Rank    uint32 `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
	State   State  `cbor:"3,keyasint"`
	Pilot   *Pilot `cbor:"4,keyasint,omitempty"` // nil means the pilot of the previous entry
}

// Serve sends a pilot the table of worker locations of a job that this node manages, and then each change
// of the table.
func (n *Node) Serve(ctx context.Context, s *transport.Stream, h *hello) {
	defer s.Reset()
	j := n.Job(h.Job)
	if j == nil || j.Primary() != j.Self() || !j.recordHello(s.Peer().ID, *h) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer context.AfterFunc(j.ctx, s.Reset)()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		j.send(ctx, s, wire.IsGuest(s.Peer().Site))
	}()
	_, _ = s.Read(make([]byte, 1)) // blocks until the stream ends
	cancel()
	s.Reset()
	<-sent
}

// recordHello records the address, port and host name that a pilot reports. It returns false if the address is
// invalid or the pilot was never granted a worker.
func (j *Roster) recordHello(node wire.NodeID, h hello) (known bool) {
	if a, err := netip.ParseAddr(h.Address); err != nil || a.Zone() != "" {
		return false
	}
	j.change(func() {
		old := j.pilots[node]
		known = old != nil
		if !known || old.Address != "" {
			return
		}
		p := *old
		p.Address, p.Port, p.Host = h.Address, h.Port, cmp.Or(p.Host, hostName(wire.Clip(h.Host, wire.MaxName)))
		j.pilots[node] = &p
		for i := range j.members {
			if j.members[i].Pilot == old {
				j.members[i].Pilot = &p
			}
		}
	})
	return known
}

// send writes the table, and then each change of it, until ctx ends. A guest gets no addresses.
func (j *Roster) send(ctx context.Context, w io.Writer, toGuest bool) {
	sentTable := new(Table)
	for {
		t, changed := j.Table()
		list := difference(sentTable, t)
		if toGuest {
			hideAddresses(list)
		}
		for len(list) > 0 {
			n := min(len(list), maxEntries)
			if wire.WriteValue(w, update{t.Network, uint32(len(t.Members)), list[:n], n < len(list)}) != nil {
				return
			}
			list = list[n:]
		}
		sentTable = t
		backoff.Sleep(ctx, j.betweenUpdates())
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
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

func (j *Roster) betweenUpdates() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	return min(time.Duration(len(j.pilots))*(pausePerPilot+time.Duration(len(j.members))*pausePerRank), maxPause)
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

// hello returns this pilot's first message to the node that manages the job j.
func (n *Node) hello(j *Roster) hello {
	h := hello{Job: j.id, Address: netip.IPv4Unspecified().String(), Host: wire.Clip(n.Host, wire.MaxName)}
	if !n.Private {
		h.Address = ownAddress(j.ep).String()
		h.Port = freePort()
	}
	return h
}

// follow keeps the local table of worker locations equal to the table on the job's managing node, until
// ctx ends.
func (j *Roster) follow(ctx context.Context, primary wire.NodeID, h hello) {
	if primary == j.Self() {
		j.recordHello(primary, h)
		return
	}
	for wait := followBackoff.First; ctx.Err() == nil; wait = followBackoff.Next(wait) {
		s, err := transport.Send(ctx, j.ep, primary, wire.StreamRoster, &h)
		if err == nil {
			stop := context.AfterFunc(ctx, s.Reset)
			j.receive(s)
			stop()
			s.Reset()
		}
		backoff.Sleep(ctx, wait)
	}
}

// receive applies updates until the stream ends or an update is invalid.
func (j *Roster) receive(r io.Reader) {
	var list []entry
	for {
		var u update
		if wire.ReadValue(r, 0, &u) != nil {
			return
		}
		list = append(list, u.Entries...)
		if u.Network != wire.NetworkHost && u.Network != wire.NetworkJob || u.Size > wire.MaxRanks || len(list) == 0 || len(list) > int(u.Size) {
			return
		}
		if u.More {
			continue
		}
		if list[0].Pilot == nil || slices.ContainsFunc(list, func(e entry) bool { return e.Rank >= u.Size || e.State > Lost }) {
			return
		}
		j.change(func() {
			j.network = u.Network
			j.grow(int(u.Size))
			var p *Pilot
			for _, e := range list {
				if e.Pilot != nil {
					p = e.Pilot
					j.pilots[p.Node] = p
				}
				j.members[e.Rank] = Member{e.Attempt, e.State, p}
			}
		})
		list = nil
	}
}
