package roster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// updateBytes is the size of the pages in an update message at which the next message begins.
	updateBytes = 12 << 10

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
	Pages   []pageUpdate `cbor:"3,keyasint"`
	More    bool         `cbor:"4,keyasint,omitempty"` // the list of pages continues in the next update message

	// Version and Signature belong to the table that results from the update. Guests get neither.
	Version   uint64 `cbor:"5,keyasint,omitempty"`
	Signature []byte `cbor:"6,keyasint,omitempty"`

	Referral *referral `cbor:"7,keyasint,omitempty"` // if set, all other fields are empty
}

// A pageUpdate replaces one page.
type pageUpdate struct {
	_        struct{} `cbor:",toarray"`
	Index    uint32
	Summary  summary
	Attempts []byte
	Pilots   []byte // empty if they are unchanged
}

// A recipient is the stream on which one pilot gets the table.
type recipient struct {
	io.Writer
	isGuest bool // a guest gets no addresses

	// On a relay, acks receives a value when the pilot has read an update with More set, and is closed when the stream
	// ends. A relay waits for it, because the site's hub would otherwise buffer a whole table for each pilot. On the
	// primary it is nil, because the primary has few recipients, and they may be far away.
	acks <-chan struct{}
}

// Serve sends a pilot the table of worker locations of a job, and then each change of the table. The job's
// primary may refer the pilot to a relay instead.
func (n *Node) Serve(ctx context.Context, s *transport.Stream, h *hello) {
	var reading sync.WaitGroup
	defer reading.Wait()
	defer s.Reset()
	j := n.Job(h.Job)
	peer := s.Peer()
	if j == nil {
		return
	}

	src := j.currentSource()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(src.ctx, s.Reset)()
	acks := make(chan struct{}, 1)
	reading.Go(func() {
		defer cancel()
		readAcks(s, acks)
	})

	if src.primary != j.Self() {
		forRelay := h.Address == "" // otherwise the peer takes this node for the primary
		if forRelay && src.mayRelayTo(ctx, peer) {
			src.send(ctx, recipient{Writer: s, acks: acks})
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
		src.send(f.ctx, recipient{Writer: s, isGuest: toGuest})
	}
}

// readAcks sends a value for each byte of r. It closes acks when r ends, or when the peer sends too many.
func readAcks(r io.Reader, acks chan<- struct{}) {
	defer close(acks)
	for {
		if _, err := io.ReadFull(r, make([]byte, 1)); err != nil {
			return
		}
		select {
		case acks <- struct{}{}:
		default:
			return
		}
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
		p.Address = h.Address
		p.Port = h.Port
		p.Host = cmp.Or(p.Host, hostName(wire.Clip(h.Host, wire.MaxName)))
		src.pilots[node] = &p
		for i := range src.members {
			if m := &src.members[i]; m.Node == node {
				src.setMember(i, Member{m.Attempt, m.State, p})
			}
		}
		return true
	})
	return known
}

// send writes the table, and then each change of it, until ctx ends.
func (src *source) send(ctx context.Context, to recipient) {
	sentTable := new(Table)
	for {
		t, changed := src.Table()
		if t != sentTable && t.Network != "" {
			if writeTable(to, sentTable, t) != nil {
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
func writeTable(to recipient, old, t *Table) error {
	list := difference(old, t, to.isGuest)
	u := update{Network: t.Network, Size: uint32(t.Size()), More: true}
	if to.isGuest {
		u.More = len(list) > 0 // without a version, an empty update has no information
	} else {
		u.Signature = t.signature()
		u.Version = t.version
	}

	for u.More {
		n := 0
		for size := 0; n < len(list) && size < updateBytes; n++ {
			size += len(list[n].Attempts) + len(list[n].Pilots)
		}
		u.Pages = list[:n]
		list = list[n:]
		u.More = len(list) > 0
		if err := wire.WriteValue(to, u); err != nil {
			return err
		}

		if u.More && to.acks != nil {
			if _, open := <-to.acks; !open {
				return io.ErrClosedPipe
			}
		}
	}
	return nil
}

// withoutAddresses returns a page without the addresses that pilots have in the networks of their sites. The job's
// private network does not use them.
func withoutAddresses(p *page) *page {
	members := p.members()
	for i, m := range members {
		if m.Address != "" {
			members[i].Address = netip.IPv4Unspecified().String()
		}
	}
	return newPage(members)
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

// difference returns the pages that have changed between two tables.
func difference(from, to *Table, hideAddresses bool) (list []pageUpdate) {
	for i, p := range to.pages {
		old := from.page(i)
		if p.digest == old.digest {
			continue
		}

		u := pageUpdate{Index: uint32(i), Summary: p.summary, Attempts: p.attempts}
		switch {
		case bytes.Equal(p.pilots, old.pilots): // only the attempts have changed
		case hideAddresses:
			u.Pilots = withoutAddresses(p).pilots
		default:
			u.Pilots = p.pilots
		}
		list = append(list, u)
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
	ctx := src.ctx
	primary := src.primary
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
	t, referred := readTable(primary, io.Discard, new(Table), wire.MaxRanks)
	if referred != nil {
		return src.followRelay(ctx, primary, *referred)
	}
	for t != nil {
		src.install(t)
		t, _ = readTable(primary, io.Discard, t, wire.MaxRanks)
	}
	return nil
}

// readTable reads either the updates for the table that follows old, or a referral. Both results are nil if
// the stream ends, an update is invalid, or the table has more than maxSize ranks.
// It requests each further update of the table by writing a byte to acks.
func readTable(r io.Reader, acks io.Writer, old *Table, maxSize uint32) (*Table, *referral) {
	changed := make(map[int]*page)
	for {
		var u update
		if wire.ReadValue(r, 0, &u) != nil {
			return nil, nil
		}
		if u.Referral != nil {
			return nil, u.Referral
		}
		knownNetwork := u.Network == wire.NetworkHost || u.Network == wire.NetworkJob
		if !knownNetwork || u.Size > maxSize {
			return nil, nil
		}

		for _, p := range u.Pages {
			i := int(p.Index)
			if p.Index >= uint32(pagesFor(int(u.Size))) || changed[i] != nil {
				return nil, nil
			}
			if len(p.Pilots) == 0 {
				p.Pilots = old.page(i).pilots
			}
			changed[i] = receivedPage(p.Summary, p.Attempts, p.Pilots)
			if changed[i] == nil {
				return nil, nil
			}
		}

		if !u.More {
			return assemble(old, changed, u), nil
		}
		if _, err := acks.Write([]byte{0}); err != nil {
			return nil, nil
		}
	}
}

// assemble returns the table that ends with the update last, or nil if a page is missing or has the wrong size.
func assemble(old *Table, changed map[int]*page, last update) *Table {
	size := int(last.Size)
	signature := last.Signature
	pages := make([]*page, pagesFor(size))
	for i := range pages {
		pages[i] = cmp.Or(changed[i], old.page(i))
		if pages[i].Size != min(pageSize, size-i*pageSize) {
			return nil
		}
	}
	return &Table{Network: last.Network, pages: pages, version: last.Version, signature: func() []byte { return signature }}
}
