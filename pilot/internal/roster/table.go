package roster

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Table is an immutable snapshot of the locations of a job's workers.
type Table struct {
	Network wire.Network // NetworkHost or NetworkJob; empty until the job's primary has sent the table
	pages   []*page      // empty until the job's primary has sent the table

	version   uint64
	required  uint64        // see source.required
	signature func() []byte // returns the primary's signature of the digest
	// signer is the key that verified a table from a relay. Only versions of one signer can be compared.
	signer [ed25519.PublicKeySize]byte

	hosts *hostList // may be nil
}

// A hostList caches the result of [Table.Hosts]. Tables that differ only in attempts and states share it.
type hostList struct {
	listing sync.Once
	text    []byte
}

// NewTable returns a table with the given members, which are indexed by rank.
func NewTable(network wire.Network, members []Member) *Table {
	t := &Table{Network: network}
	for part := range slices.Chunk(members, pageSize) {
		t.pages = append(t.pages, newPage(part))
	}
	return t
}

// A Member describes the latest start (attempt) of one worker of a job.
type Member struct {
	Attempt uint32
	State   State
	Pilot   // the pilot that runs the worker; empty while the worker has no slots
}

// State is the state of one worker in a [Table].
type State uint8

// The states.
const (
	Waiting State = iota // the rank has had no slots yet
	Live                 // the attempt has slots and has not ended
	Ended                // the attempt's process has ended
	Lost                 // the attempt's node was lost, or its process could not start
)

// A Pilot is a node that runs workers of the job. Host, Address and Port are reported by the pilot, and only
// their form is verified.
type Pilot struct {
	Node    wire.NodeID
	Hub     wire.NodeID
	Site    string
	Host    string
	Address string // address in the site's network; empty until reported
	Port    uint16 // a TCP port that was free on the host; 0 until reported
}

// Size returns the number of ranks.
func (t *Table) Size() int {
	last := len(t.pages) - 1
	if last < 0 {
		return 0
	}
	return last*pageSize + t.pages[last].Size
}

// Member returns the member with the given rank, or a Waiting member if the rank is out of range.
func (t *Table) Member(rank int) Member {
	if rank < 0 || rank >= t.Size() {
		return Member{}
	}
	return t.pages[rank/pageSize].member(rank % pageSize)
}

// All iterates over the ranks and their members. Unlike [Table.Member], it retains no memory.
func (t *Table) All() iter.Seq2[int, Member] {
	return func(yield func(int, Member) bool) {
		rank := 0
		for _, p := range t.pages {
			for m := range p.all {
				if !yield(rank, m) {
					return
				}
				rank++
			}
		}
	}
}

// page returns the page with an index, or an empty page if the table is shorter.
func (t *Table) page(i int) *page {
	if i >= len(t.pages) {
		return new(page)
	}
	return t.pages[i]
}

// pilot returns the entry of a node that has a rank in the table, or nil.
func (t *Table) pilot(node wire.NodeID) *Pilot {
	for _, p := range t.pages {
		if !bytes.Contains(p.pilots, node[:]) { // IDs are encoded verbatim
			continue
		}
		for m := range p.all {
			if m.Node == node {
				return new(m.Pilot)
			}
		}
	}
	return nil
}

// completedFrom returns t with the entries and addresses that it lacks taken from an older table. A new primary learns
// them one by one.
func (t *Table) completedFrom(older *Table) *Table {
	result := &Table{Network: t.Network, pages: make([]*page, max(len(t.pages), len(older.pages)))}
	for i := range result.pages {
		p := t.page(i)
		old := older.page(i)
		mayLack := p.HasGaps || p.Size < old.Size
		mayHave := old.Size > 0 && old.digest != p.digest
		if mayLack && mayHave {
			members := grow(p.members(), old.Size)
			for j, m := range old.members() {
				members[j] = members[j].completedFrom(m)
			}
			p = newPage(members)
		}
		result.pages[i] = p
	}

	result.hosts = older.hosts
	if result.hosts == nil || !result.hasPilotsOf(older) {
		result.hosts = new(hostList)
	}
	return result
}

// hasPilotsOf reports whether two tables differ only in attempts and states.
func (t *Table) hasPilotsOf(other *Table) bool {
	samePilots := func(a, b *page) bool { return bytes.Equal(a.pilots, b.pilots) }
	return t.Network == other.Network && slices.EqualFunc(t.pages, other.pages, samePilots)
}

func (m Member) completedFrom(old Member) Member {
	switch {
	case old.State == Waiting: // the old entry has nothing to add
	case m.State == Waiting:
		m = old
	case m.Node.IsZero(): // the attempt ended before the primary learned its pilot
		m.Attempt = max(m.Attempt, old.Attempt)
		m.Pilot = old.Pilot
	case m.Node == old.Node && m.Address == "" && old.Address != "":
		m.Pilot = old.Pilot
	}
	return m
}

// digest returns a hash of the table's version and contents.
func (t *Table) digest() []byte {
	h := sha256.New()
	h.Write(appendString(binary.AppendUvarint(nil, t.version), string(t.Network)))
	for _, p := range t.pages {
		h.Write(p.digest[:])
	}
	return h.Sum(nil)
}

// Complete reports whether the pilots of all workers in state [Live] have reported their addresses.
func (t *Table) Complete() bool {
	return !slices.ContainsFunc(t.pages, func(p *page) bool { return p.AwaitsAddress })
}

// Address returns the address at which other workers reach a rank, or "" if it is unknown.
func (t *Table) Address(rank int) string { return t.address(rank, t.Member(rank)) }

func (t *Table) address(rank int, m Member) string {
	if t.Network == wire.NetworkJob {
		return Addr(rank).String()
	}
	return cmp.Or(m.Address, m.Host)
}

// Hosts returns one line, "RANK ADDRESS", for each worker that has an address. The caller must not modify
// the slice.
func (t *Table) Hosts() []byte {
	list := cmp.Or(t.hosts, new(hostList))
	list.listing.Do(func() {
		add := func(rank int, m Member) {
			if a := t.address(rank, m); a != "" {
				list.text = append(strconv.AppendInt(list.text, int64(rank), 10), " "+a+"\n"...)
			}
		}

		if t.Network == wire.NetworkJob { // its addresses follow from the ranks
			for rank := range t.Size() {
				add(rank, Member{})
			}
			return
		}
		for rank, m := range t.All() {
			add(rank, m)
		}
	})
	return list.text
}

// Workers get the addresses .1 to .250 of each /24 block in 198.18.0.0/15.
const (
	perBlock = 250
	// MaxRanks is how many workers a job's own network has addresses for.
	MaxRanks = 512 * perBlock
)

// Name returns the host name of a worker in a job's private network.
func Name(rank int) string { return "worker-" + strconv.Itoa(rank) }

// RankNamed is the inverse of [Name].
func RankNamed(name string) (rank int, ok bool) {
	rank, err := strconv.Atoi(strings.TrimPrefix(name, "worker-"))
	return rank, err == nil && rank >= 0 && Name(rank) == name
}

// Addr returns the address of a worker in a job's private network.
func Addr(rank int) netip.Addr {
	block := rank / perBlock
	return netip.AddrFrom4([4]byte{198, 18 + byte(block>>8), byte(block), byte(rank%perBlock + 1)})
}

// Private reports whether a is in 198.18.0.0/15, the range of the private networks of jobs.
func Private(a netip.Addr) bool { return a.Is4() && a.As4()[0] == 198 && a.As4()[1]&^1 == 18 }

// RankAt is the inverse of [Addr].
func RankAt(a netip.Addr) (rank int, ok bool) {
	if !Private(a) {
		return 0, false
	}
	b := a.As4()
	return (int(b[1]&1)<<8|int(b[2]))*perBlock + int(b[3]) - 1, b[3] >= 1 && b[3] <= perBlock
}
