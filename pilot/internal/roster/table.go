package roster

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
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
	Members []Member     // indexed by rank; empty until the job's primary has sent the table

	version   uint64
	required  uint64        // see source.required
	signature func() []byte // returns the primary's signature of the digest
	// signer is the key that verified a table from a relay. Only versions of one signer can be compared.
	signer [ed25519.PublicKeySize]byte

	listed sync.Once
	hosts  []byte

	indexed sync.Once
	pilots  map[wire.NodeID]*Pilot
}

// A Member describes the latest start (attempt) of one worker of a job.
type Member struct {
	Attempt uint32
	State   State
	*Pilot  // the pilot that runs the worker; never nil, but empty while the worker has no slots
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
	_       struct{} `cbor:",toarray"` // every pilot decodes every other, so the encoding must be cheap
	Node    wire.NodeID
	Hub     wire.NodeID
	Site    string
	Host    string
	Address string // address in the site's network; empty until reported
	Port    uint16 // a TCP port that was free on the host; 0 until reported
}

// Member returns the member with the given rank, or a Waiting member if the rank is out of range.
func (t *Table) Member(rank int) Member {
	if rank < 0 || rank >= len(t.Members) {
		return Member{Pilot: new(Pilot)}
	}
	return t.Members[rank]
}

// pilot returns the entry of a node that has a rank in the table, or nil.
func (t *Table) pilot(node wire.NodeID) *Pilot {
	t.indexed.Do(func() {
		t.pilots = make(map[wire.NodeID]*Pilot)
		for _, m := range t.Members {
			t.pilots[m.Node] = m.Pilot
		}
	})
	return t.pilots[node]
}

// completedFrom returns t with the entries and addresses that it lacks taken from an older table. A new primary learns
// them one by one. The result is t itself if it lacks nothing.
func (t *Table) completedFrom(older *Table) *Table {
	result := t
	for rank, old := range older.Members {
		m := t.Member(rank)
		switch {
		case old.State == Waiting:
			continue
		case m.State == Waiting:
			m = old
		case m.Node.IsZero(): // the attempt ended before the primary learned its pilot
			m.Attempt, m.Pilot = max(m.Attempt, old.Attempt), old.Pilot
		case m.Node == old.Node && m.Address == "" && old.Address != "":
			m.Pilot = old.Pilot
		default:
			continue
		}

		if result == t {
			result = &Table{Network: t.Network, Members: grow(slices.Clone(t.Members), len(older.Members))}
		}
		result.Members[rank] = m
	}
	return result
}

// digest returns a hash of the table's version and contents.
func (t *Table) digest() []byte {
	h := sha256.New()
	b := appendString(binary.AppendUvarint(nil, t.version), string(t.Network))
	h.Write(b)
	for _, m := range t.Members {
		b = append(append(b[:0], m.Node[:]...), m.Hub[:]...)
		for _, n := range [...]uint32{m.Attempt, uint32(m.State), uint32(m.Port)} {
			b = binary.AppendUvarint(b, uint64(n))
		}
		for _, s := range [...]string{m.Site, m.Host, m.Address} {
			b = appendString(b, s)
		}
		h.Write(b)
	}
	return h.Sum(nil)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Complete reports whether the pilots of all workers in state [Live] have reported their addresses.
func (t *Table) Complete() bool {
	return !slices.ContainsFunc(t.Members, func(m Member) bool { return m.State == Live && m.Address == "" })
}

// Address returns the address at which other workers reach a rank, or "" if it is unknown.
func (t *Table) Address(rank int) string {
	if t.Network == wire.NetworkJob {
		return Addr(rank).String()
	}
	m := t.Member(rank)
	return cmp.Or(m.Address, m.Host)
}

// Hosts returns one line, "RANK ADDRESS", for each worker that has an address. The caller must not modify
// the slice.
func (t *Table) Hosts() []byte {
	t.listed.Do(func() {
		for rank := range t.Members {
			if a := t.Address(rank); a != "" {
				t.hosts = append(strconv.AppendInt(t.hosts, int64(rank), 10), " "+a+"\n"...)
			}
		}
	})
	return t.hosts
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
