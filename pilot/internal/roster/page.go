package roster

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
)

// pageSize is the number of ranks in each page of a table, except the last.
const pageSize = 64

func pagesFor(ranks int) int { return (ranks + pageSize - 1) / pageSize }

// A page is an immutable list of the members of consecutive ranks. Every pilot has all pages but uses few members,
// so a page is stored and forwarded in its encoded form, and is checked only before its members are first used.
// The versions of a table share their unchanged pages.
type page struct {
	summary
	attempts []byte // for each rank, a varint with the attempt and the state
	pilots   []byte // for each rank, the output of appendPilot
	digest   [sha256.Size]byte

	checking sync.Once
	isValid  bool // false until check is called

	decoding sync.Once
	decoded  []Member // nil until member is called
}

// A summary answers questions about a whole table without decoding it. The primary sends it with each page.
type summary struct {
	_             struct{} `cbor:",toarray"`
	Size          int
	Site          string // the first known site of a live worker
	SpansSites    bool   // another live worker is at a different site
	AwaitsAddress bool   // a live worker has no address
	HasGaps       bool   // a rank has no attempt, pilot or address
}

// stateBits is the number of low bits that the state takes in an encoded attempt.
const stateBits = 2

func newPage(members []Member) *page {
	p := new(page)
	var previous Pilot
	for _, m := range members {
		p.attempts = binary.AppendUvarint(p.attempts, uint64(m.Attempt)<<stateBits|uint64(m.State))
		p.pilots = appendPilot(p.pilots, previous, m.Pilot)
		p.add(m)
		previous = m.Pilot
	}
	p.setDigest()
	p.checking.Do(func() { p.isValid = true })
	return p
}

// receivedPage returns the page with an untrusted encoding, or nil if that is too large.
func receivedPage(s summary, attempts, pilots []byte) *page {
	if len(attempts)+len(pilots) > pageSize*maxEntryBytes || !isName(s.Site) {
		return nil
	}
	p := &page{summary: s, attempts: attempts, pilots: pilots}
	p.setDigest()
	return p
}

// check reports whether the members are well-formed and agree with the summary. Without the second condition, a manager
// could hide a site from [terms.allow].
func (p *page) check() bool {
	p.checking.Do(func() {
		var found summary
		isWellFormed := p.decode(func(m Member) bool {
			found.add(m)
			return found.Size <= pageSize && m.isWellFormed()
		})
		p.isValid = isWellFormed && found == p.summary
	})
	return p.isValid
}

// add accounts for the next member of a page.
func (s *summary) add(m Member) {
	s.Size++
	isKnown := m.State != Waiting && !m.Node.IsZero()
	if !isKnown || m.Address == "" {
		s.HasGaps = true
	}
	if m.State != Live {
		return
	}

	if m.Address == "" {
		s.AwaitsAddress = true
	}
	s.addSite(m.Site)
}

// addSite accounts for the site of a live worker, which is "" if it is unknown.
func (s *summary) addSite(site string) {
	s.Site = cmp.Or(s.Site, site)
	if site != "" && site != s.Site {
		s.SpansSites = true
	}
}

func (p *page) setDigest() {
	h := sha256.New()
	fmt.Fprintln(h, p.Size, len(p.attempts), p.SpansSites, p.AwaitsAddress, p.HasGaps, p.Site)
	h.Write(p.attempts)
	h.Write(p.pilots)
	h.Sum(p.digest[:0])
}

// member returns one member. It caches the decoded page, because a job's network calls it for every datagram.
func (p *page) member(i int) Member {
	p.decoding.Do(func() { p.decoded = p.members() })
	return p.decoded[i]
}

// members returns the members in a new slice.
func (p *page) members() []Member {
	return slices.AppendSeq(make([]Member, 0, p.Size), p.all)
}

// all iterates over the members. Those of an invalid page are all [Waiting], which its primary could have sent too.
func (p *page) all(yield func(Member) bool) {
	if p.check() {
		p.decode(yield)
		return
	}
	for range p.Size {
		if !yield(Member{}) {
			return
		}
	}
}

// decode calls yield for each member. It returns false if yield does, or if the encoding is invalid.
func (p *page) decode(yield func(Member) bool) bool {
	attempts := decoder{rest: p.attempts}
	pilots := decoder{rest: p.pilots}
	var m Member
	for len(attempts.rest) > 0 {
		n := attempts.number(1<<(32+stateBits) - 1)
		m.Attempt = uint32(n >> stateBits)
		m.State = State(n % (1 << stateBits))
		pilots.nextPilot(&m.Pilot)
		if attempts.failed || pilots.failed {
			return false
		}
		if !yield(m) {
			return false
		}
	}
	return len(pilots.rest) == 0
}

// An encoded pilot begins with these flags. They select the fields that follow. The other fields are those of the
// previous rank in the page.
const (
	hasNode = 1 << iota
	hasHub
	hasSite
	hasHost
	hasAddress
	hasPort
)

// appendPilot encodes the fields of p that differ from those of the previous rank.
func appendPilot(b []byte, previous, p Pilot) []byte {
	flags := len(b)
	b = append(b, 0)
	if p.Node != previous.Node {
		b[flags] |= hasNode
		b = append(b, p.Node[:]...)
	}
	if p.Hub != previous.Hub {
		b[flags] |= hasHub
		b = append(b, p.Hub[:]...)
	}
	if p.Site != previous.Site {
		b[flags] |= hasSite
		b = appendText(b, previous.Site, p.Site)
	}
	if p.Host != previous.Host {
		b[flags] |= hasHost
		b = appendText(b, previous.Host, p.Host)
	}
	if p.Address != previous.Address {
		b[flags] |= hasAddress
		b = appendText(b, previous.Address, p.Address)
	}
	if p.Port != previous.Port {
		b[flags] |= hasPort
		b = binary.AppendUvarint(b, uint64(p.Port))
	}
	return b
}

// appendText encodes the length of the prefix that s shares with the previous text, and then the rest of s.
func appendText(b []byte, previous, s string) []byte {
	shared := 0
	for shared < min(len(previous), len(s)) && previous[shared] == s[shared] {
		shared++
	}
	return appendString(binary.AppendUvarint(b, uint64(shared)), s[shared:])
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// A decoder reads the values of a page. If a value is invalid, it sets failed and returns the zero value.
type decoder struct {
	rest   []byte
	failed bool
}

// nextPilot changes p from the pilot of one rank to that of the next.
func (d *decoder) nextPilot(p *Pilot) {
	flags := d.number(hasPort<<1 - 1)
	if flags&hasNode != 0 {
		copy(p.Node[:], d.bytes(len(p.Node)))
	}
	if flags&hasHub != 0 {
		copy(p.Hub[:], d.bytes(len(p.Hub)))
	}
	if flags&hasSite != 0 {
		p.Site = d.text(p.Site)
	}
	if flags&hasHost != 0 {
		p.Host = d.text(p.Host)
	}
	if flags&hasAddress != 0 {
		p.Address = d.text(p.Address)
	}
	if flags&hasPort != 0 {
		p.Port = uint16(d.number(math.MaxUint16))
	}
}

func (d *decoder) text(previous string) string {
	shared := d.number(uint64(len(previous)))
	size := d.number(math.MaxUint16)
	return previous[:shared] + string(d.bytes(int(size)))
}

func (d *decoder) number(limit uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > limit {
		d.failed = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) bytes(size int) []byte {
	if size > len(d.rest) {
		d.failed = true
		return nil
	}
	b := d.rest[:size]
	d.rest = d.rest[size:]
	return b
}
