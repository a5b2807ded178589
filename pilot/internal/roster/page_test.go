package roster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func unsigned(network wire.Network, members []Member) *Table {
	t := NewTable(network, members)
	t.signature = func() []byte { return nil }
	return t
}

func membersOf(t *Table) (members []Member) {
	for _, m := range t.All() {
		members = append(members, m)
	}
	return members
}

// cluster returns live members, each on its own host. The order of the hosts is unrelated to their names.
func cluster(size int) (members []Member) {
	for rank := range size {
		random := sha256.Sum256(fmt.Append(nil, rank))
		members = append(members, Member{1, Live, Pilot{
			Node:    wire.NodeID(random[:]),
			Hub:     wire.NodeID{1},
			Site:    "das",
			Host:    fmt.Sprintf("node%02x%02x", random[0], random[1]),
			Address: fmt.Sprintf("10.141.%d.%d", random[0], random[1]),
			Port:    uint16(20000 + rank),
		}})
	}
	return members
}

func TestLargeTableIsCompact(t *testing.T) {
	const size = 5000
	members := cluster(size)
	received := new(Table)
	transfer := func(what string, maxBytes int) {
		var stream bytes.Buffer
		if err := writeTable(recipient{Writer: &stream}, received, unsigned(wire.NetworkHost, members)); err != nil {
			t.Fatal(err)
		}
		if stream.Len() > maxBytes {
			t.Errorf("%s takes %d bytes, want at most %d", what, stream.Len(), maxBytes)
		}
		received, _ = readTable(&stream, io.Discard, received, size)
		if received == nil || !slices.Equal(membersOf(received), members) {
			t.Fatalf("after %s, the tables differ", what)
		}
	}

	transfer("the first table", 40*size)
	members[100] = Member{math.MaxUint32, Lost, members[99].Pilot}
	members[101] = Member{}
	transfer("a change of one page", 40*pageSize)
	for rank := range members {
		members[rank].State = Ended
	}
	transfer("the end of all workers", 2*size)

	for rank, want := range members {
		if got := received.Member(rank); got != want {
			t.Fatalf("rank %d is %+v, want %+v", rank, got, want)
		}
	}
}

func TestInvalidPages(t *testing.T) {
	full := newPage(cluster(pageSize))
	long := newPage(cluster(pageSize + 1))
	first := pageUpdate{Attempts: full.attempts, Pilots: full.pilots}
	one := func(pilot ...byte) []pageUpdate { return []pageUpdate{{Attempts: []byte{0}, Pilots: pilot}} }
	for name, u := range map[string]update{
		"missing page":          {Size: pageSize + 1, Pages: []pageUpdate{first}},
		"repeated page":         {Size: pageSize, Pages: []pageUpdate{first, first}},
		"page after the end":    {Pages: []pageUpdate{first}},
		"ranks after the end":   {Size: 1, Pages: []pageUpdate{first}},
		"long page":             {Size: pageSize + 1, Pages: []pageUpdate{{Attempts: long.attempts, Pilots: long.pilots}}},
		"short page":            {Size: 2, Pages: one(0)},
		"no pilots":             {Size: 1, Pages: one()},
		"too many pilots":       {Size: 1, Pages: one(0, 0)},
		"unknown field":         {Size: 1, Pages: one(hasPort << 1)},
		"truncated node":        {Size: 1, Pages: one(hasNode, 1)},
		"prefix without a text": {Size: 1, Pages: one(hasHost, 1, 0)},
	} {
		var stream bytes.Buffer
		u.Network = wire.NetworkHost
		if err := wire.WriteValue(&stream, u); err != nil {
			t.Fatal(err)
		}
		if table, _ := readTable(&stream, io.Discard, new(Table), wire.MaxRanks); table != nil {
			t.Errorf("%s: the table is accepted", name)
		}
	}
}

func FuzzPage(f *testing.F) {
	seed := newPage(cluster(3))
	f.Add(seed.attempts, seed.pilots)
	f.Fuzz(func(t *testing.T, attempts, pilots []byte) {
		p := parsePage(attempts, pilots)
		if p != nil && !slices.Equal(newPage(p.members()).members(), p.members()) {
			t.Errorf("encoding changes the members %+v", p.members())
		}
	})
}

func TestCompletionAcrossPages(t *testing.T) {
	want := cluster(3*pageSize + 1)
	partial := slices.Clone(want[:2*pageSize+1])
	partial[1].Address = ""
	partial[pageSize] = Member{}
	got := NewTable(wire.NetworkHost, partial).completedFrom(NewTable(wire.NetworkHost, want))
	if !slices.Equal(membersOf(got), want) {
		t.Error("the completed table differs from the older one")
	}
}

// A relay sends a large table one update at a time.
func TestRelayAwaitsAcks(t *testing.T) {
	inWorld(t, fanout+1, func(t *testing.T, w *world) {
		others := cluster(2000)
		placement := job.Placement{Network: wire.NetworkHost, Size: len(w.pilots) + len(others)}
		for i, m := range others {
			w.notify(len(w.pilots)+i, core.WorkerChanged{Change: job.Granted, Peer: wire.Peer{ID: m.Node}, Placement: placement})
			w.notify(len(w.pilots)+i, core.WorkerChanged{Change: job.Exited})
		}
		w.start()
		w.wantTable(lateTimeout, w.pilots)
		if n := int(w.primary.served.Load()); n != len(w.pilots) {
			t.Errorf("the primary got %d streams from %d pilots, so the relay has failed", n, len(w.pilots))
		}

		s := must(transport.Send(t.Context(), w.pilots[1].ep, w.pilots[0].ep.ID(), wire.StreamRoster, &hello{Job: testJob}))
		time.AfterFunc(time.Second, s.Reset)
		if n, _ := io.Copy(io.Discard, s); n == 0 || n > 2*updateBytes {
			t.Errorf("a pilot that acknowledges nothing got %d bytes, want one update", n)
		}
	})
}
