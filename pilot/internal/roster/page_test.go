package roster

import (
	"bytes"
	"crypto/sha256"
	"errors"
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
	first := pageUpdate{Summary: full.summary, Attempts: full.attempts, Pilots: full.pilots}
	one := func(pilot ...byte) []pageUpdate {
		return []pageUpdate{{Summary: summary{Size: 1, HasGaps: true}, Attempts: []byte{0}, Pilots: pilot}}
	}
	for name, u := range map[string]update{
		"missing page":        {Size: pageSize + 1, Pages: []pageUpdate{first}},
		"repeated page":       {Size: pageSize, Pages: []pageUpdate{first, first}},
		"page after the end":  {Pages: []pageUpdate{first}},
		"ranks after the end": {Size: 1, Pages: []pageUpdate{first}},
		"long page":           {Size: pageSize + 1, Pages: []pageUpdate{{Summary: long.summary, Attempts: long.attempts, Pilots: long.pilots}}},
		"short page":          {Size: 2, Pages: one(0)},
		"text as the site":    {Size: 1, Pages: []pageUpdate{{Summary: summary{Size: 1, Site: "$(id)"}}}},
	} {
		if receive(t, u) != nil {
			t.Errorf("%s: the table is accepted", name)
		}
	}
	if receivedPage(full.summary, full.attempts, make([]byte, pageSize*maxEntryBytes)) != nil {
		t.Error("a huge page is accepted")
	}

	// These faults are found when a page is used.
	claiming := func(change func(*summary)) []pageUpdate {
		lie := first
		change(&lie.Summary)
		return []pageUpdate{lie}
	}
	for name, pages := range map[string][]pageUpdate{
		"no pilots":             one(),
		"too many pilots":       one(0, 0),
		"unknown field":         one(hasPort << 1),
		"truncated node":        one(hasNode, 1),
		"prefix without a text": one(hasHost, 1, 0),
		"wrong size":            claiming(func(s *summary) { s.Size-- }),
		"wrong site":            claiming(func(s *summary) { s.Site = "other" }),
	} {
		size := pages[0].Summary.Size
		table := receive(t, update{Size: uint32(size), Pages: pages})
		if table.pages[0].check() || !slices.Equal(membersOf(table), make([]Member, size)) {
			t.Errorf("%s: the page is used", name)
		}
	}
}

// receive returns the table that a pilot gets from one update, or nil.
func receive(t *testing.T, u update) *Table {
	var stream bytes.Buffer
	u.Network = wire.NetworkHost
	if err := wire.WriteValue(&stream, u); err != nil {
		t.Fatal(err)
	}
	table, _ := readTable(&stream, io.Discard, new(Table), wire.MaxRanks)
	return table
}

// A pilot decodes only the pages that it uses. It lists the hosts again only if a worker has moved.
func TestPilotChecksFewPages(t *testing.T) {
	for _, size := range []int{500, 5000} {
		for network, forHosts := range map[wire.Network]int{wire.NetworkJob: 1, wire.NetworkHost: pagesFor(size)} {
			members := cluster(size)
			r := &Roster{source: newSource(t.Context(), nil, testJob, wire.NodeID{1}), table: new(Table)}
			r.require(terms{size, wire.NetworkAuto})
			deliver := func() *Table {
				var stream bytes.Buffer
				if err := errors.Join(writeTable(recipient{Writer: &stream}, new(Table), unsigned(network, members)), r.source.receive(t.Context(), &stream)); err != nil {
					t.Fatal(err)
				}
				table, _ := r.Table()
				return table
			}
			wantChecked := func(table *Table, after string, want int) {
				checked := slices.DeleteFunc(slices.Clone(table.pages), func(p *page) bool { return !p.isValid })
				if len(checked) != want {
					t.Errorf("%d ranks, network %s: %d pages are checked after %s, want %d", size, network, len(checked), after, want)
				}
			}
			wantHosts := func(table *Table) {
				if !bytes.Equal(table.Hosts(), NewTable(network, members).Hosts()) || bytes.Count(table.Hosts(), []byte("\n")) != size {
					t.Errorf("%d ranks, network %s: the list of hosts is wrong", size, network)
				}
			}

			table := deliver()
			if !table.Complete() || table.Member(100) != members[100] || table.pilot(members[101].Node) == nil {
				t.Fatalf("%d ranks, network %s: the table is incomplete", size, network)
			}
			wantChecked(table, "finding a worker", 1)
			wantHosts(table)
			wantChecked(table, "listing the hosts", forHosts)

			for rank := range members {
				members[rank].State = Ended
			}
			table = deliver()
			wantHosts(table)
			wantChecked(table, "the end of the workers", 0)

			members[7].Address = "10.0.0.7"
			wantHosts(deliver())
		}
	}
}

func FuzzPage(f *testing.F) {
	seed := newPage(cluster(3))
	f.Add(seed.attempts, seed.pilots)
	f.Fuzz(func(t *testing.T, attempts, pilots []byte) {
		p := &page{attempts: attempts, pilots: pilots}
		p.decode(func(m Member) bool {
			p.add(m)
			return true
		})
		if p.check() && !slices.Equal(newPage(p.members()).members(), p.members()) {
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
