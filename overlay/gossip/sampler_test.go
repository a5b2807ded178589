package gossip_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A signer is a node with a key. Its proof of membership is the public key itself.
type signer struct {
	id   wire.NodeID
	pkix []byte
	key  ed25519.PrivateKey
	seq  uint64
}

func newSigner(t *testing.T, n byte) *signer {
	t.Helper()
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, ed25519.SeedSize))
	pkix, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return &signer{id: wire.NodeIDOf(pkix), pkix: pkix, key: key}
}

func newSigners(t *testing.T, first, count int) (list []*signer) {
	for i := range count {
		list = append(list, newSigner(t, byte(first+i)))
	}
	return list
}

func (s *signer) sign(signed []byte) []byte { return ed25519.Sign(s.key, signed) }

func (s *signer) about() wire.Card {
	return wire.Card{ID: s.id, Role: wire.RolePilot, Site: "das5", Proof: s.pkix}
}

// card returns a signed card with the next sequence number.
func (s *signer) card() *wire.Card {
	s.seq++
	c := s.about()
	c.Seq = s.seq
	c.Signature = s.sign(c.AppendSigned(nil))
	return &c
}

// A checker verifies cards and counts its calls.
type checker struct{ calls int }

func (v *checker) Verify(c *wire.Card, signed []byte) bool {
	v.calls++
	key, err := x509.ParsePKIXPublicKey(c.Proof)
	pub, ok := key.(ed25519.PublicKey)
	return err == nil && ok && wire.NodeIDOf(c.Proof) == c.ID && ed25519.Verify(pub, signed, c.Signature)
}

// A fixture is a Sampler under test, with its key and clock.
type fixture struct {
	*gossip.Sampler
	*signer
	checker
	now  mono.Instant
	path map[wire.NodeID]gossip.Path // the default is gossip.Routed
	view int
}

func newFixture(t *testing.T, view int) *fixture {
	t.Helper()
	d := &fixture{signer: newSigner(t, 1), path: make(map[wire.NodeID]gossip.Path), now: mono.At(time.Hour), view: view}
	d.Sampler = gossip.New(gossip.Config{Card: d.about(), Sign: d.sign, Verify: &d.checker, View: view, Seed: 7,
		Reach: func(c *wire.Card) gossip.Path {
			if p, ok := d.path[c.ID]; ok {
				return p
			}
			return gossip.Routed
		}}, d.now)
	return d
}

// push delivers an exchange from a peer, and returns the reply or nil.
func (d *fixture) push(from *signer, entries ...wire.Entry) *wire.ExchangeReply {
	sends := d.Receive(d.now, from.id, &wire.Exchange{Seq: 99, Entries: entries})
	if len(sends) == 0 {
		return nil
	}
	return sends[0].Msg.(*wire.ExchangeReply)
}

// tick advances the clock until the Sampler sends a message. It fails the test after a minute.
func (d *fixture) tick(t *testing.T) gossip.Send {
	t.Helper()
	for end := d.now.Add(time.Minute); d.now < end; {
		d.now = max(d.now+1, d.Next())
		if sends := d.Tick(d.now); len(sends) > 0 {
			return sends[0]
		}
	}
	t.Fatal("the Sampler sent nothing for a minute")
	return gossip.Send{}
}

func entries(list []*signer) (all []wire.Entry) {
	for _, s := range list {
		all = append(all, wire.Entry{Card: s.card()})
	}
	return all
}

func (d *fixture) has(s *signer) bool {
	return slices.ContainsFunc(d.Peers(d.now), func(e wire.Entry) bool { return e.Card.ID == s.id })
}

func TestReplyToExchange(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	reply := d.push(a, wire.Entry{Card: a.card()}, wire.Entry{Card: b.card(), Age: time.Minute})
	if reply == nil || reply.Seq != 99 || len(reply.Entries) != 1 || reply.Entries[0].Card.ID != d.id {
		t.Fatalf("reply = %+v, want only the node's own card and none of the received entries", reply)
	}
	if c := reply.Entries[0].Card; !new(checker).Verify(c, c.AppendSigned(nil)) {
		t.Error("the node's own card has no valid signature")
	}
	if !d.has(a) || !d.has(b) || d.Len() != 2 {
		t.Errorf("view = %v, want a and b", d.Peers(d.now))
	}
	d.now = d.now.Add(30 * time.Second)
	reply = d.push(a, wire.Entry{Card: a.card()})
	if len(reply.Entries) != 2 || reply.Entries[1].Card.ID != b.id || reply.Entries[1].Age != 90*time.Second {
		t.Errorf("reply = %+v, want the node's own card, and b's with an age of 90s", reply.Entries)
	}
	if err := reply.Validate(); err != nil {
		t.Error(err)
	}
}

// The view holds only the newest entry for each subject, and none for the node itself.
func TestOneEntryPerSubject(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	old := b.card()
	newer := b.card()
	d.push(a, wire.Entry{Card: d.card()}, wire.Entry{Card: newer, Age: time.Minute})
	d.now = d.now.Add(gossip.Period)
	d.push(a, wire.Entry{Card: old})
	d.now = d.now.Add(gossip.Period)
	d.push(a, wire.Entry{Card: newer}) // the same card with an age of 0
	list := d.Peers(d.now)
	if len(list) != 1 || list[0].Card.Seq != newer.Seq || list[0].Age != time.Minute+2*gossip.Period {
		t.Errorf("view %+v, want one entry with number %d, 70 s old", list, newer.Seq)
	}
	d.now = d.now.Add(gossip.Expire - list[0].Age)
	if len(d.Peers(d.now)) != 0 {
		t.Errorf("view = %+v after the entry has expired, want it empty", d.Peers(d.now))
	}
	d.push(a, wire.Entry{Card: newer})
	if d.has(b) {
		t.Error("an expired card entered the view when it was received again")
	}
}

func TestForgedCard(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	c := newSigner(t, 4)
	forged := *b.card()
	forged.Site = "elsewhere"
	d.push(a, wire.Entry{Card: a.card()}, wire.Entry{Card: &forged}, wire.Entry{Card: c.card()})
	if d.has(b) || d.has(c) {
		t.Errorf("view = %+v, want neither the forged card nor later ones", d.Peers(d.now))
	}
	for at := d.now; d.now < at.Add(gossip.BanTime).Add(-gossip.Gap); {
		d.now = d.now.Add(gossip.Gap)
		d.Tick(d.now)
		if d.push(a, wire.Entry{Card: a.card()}) != nil {
			t.Fatalf("the sender of a forged card was answered %v later, within BanTime", d.now.Sub(at))
		}
	}
	d.now = d.now.Add(gossip.Gap)
	if d.push(a, wire.Entry{Card: a.card()}) == nil {
		t.Error("the sender of a forged card is still ignored after BanTime")
	}
	if s := d.Stats(); s.Forged != 1 {
		t.Errorf("%d forged cards, want 1", s.Forged)
	}
}

func TestVerifiedOnce(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	ca := a.card()
	cb := b.card()
	for range 10 {
		d.push(a, wire.Entry{Card: ca}, wire.Entry{Card: cb})
		d.now = d.now.Add(gossip.Gap)
	}
	if d.calls != 2 {
		t.Errorf("%d verifications for 2 cards, want 2", d.calls)
	}
}

// A flooding peer is rate-limited, fills a bounded part of the view, and causes a bounded number of
// verifications.
func TestFloodingPeer(t *testing.T) {
	const view = 64
	d := newFixture(t, view)
	a := newSigner(t, 2)
	for range 40 {
		d.push(a, entries(newSigners(t, 10, 30))...)
		d.now = d.now.Add(gossip.Gap / 50)
	}
	if s := d.Stats(); s.Served != 1 || s.Limited != 39 {
		t.Errorf("%d exchanges of 40 are answered and %d refused, want 1 and 39", s.Served, s.Limited)
	}
	if d.Len() > view/2 {
		t.Errorf("one peer has %d entries in a view of %d", d.Len(), view)
	}
	d = newFixture(t, view)
	for _, from := range newSigners(t, 100, 20) {
		d.push(from, entries(newSigners(t, 10, 30))...)
	}
	if d.calls > gossip.Budget {
		t.Errorf("%d unsolicited cards were verified in one period, want at most %d", d.calls, gossip.Budget)
	}
}

// A reply is accepted only from the partner of the exchange, and only once.
func TestUnsolicitedReplyIsIgnored(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	c := newSigner(t, 4)
	d.push(a, wire.Entry{Card: a.card()})
	send := d.tick(t)
	seq := send.Msg.(*wire.Exchange).Seq
	reply := func(s *signer, seq uint64, about *signer) {
		d.Receive(d.now, s.id, &wire.ExchangeReply{Seq: seq, Entries: []wire.Entry{{Card: s.card()}, {Card: about.card()}}})
	}
	reply(b, seq, c)
	reply(a, seq+1, c)
	if send.To != a.id || d.has(c) || d.has(b) {
		t.Errorf("sent to %s, view %+v; want replies with the wrong sender or sequence number ignored", send.To.Short(), d.Peers(d.now))
	}
	reply(a, seq, b)
	reply(a, seq, c)
	if !d.has(b) || d.has(c) {
		t.Errorf("view = %+v, want only the entries of the first reply", d.Peers(d.now))
	}
}

// If a partner does not answer, the Sampler tries one that has answered before. The silent partner remains
// in the view.
func TestFallback(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	d.push(a, wire.Entry{Card: a.card()})
	send := d.tick(t)
	d.Receive(d.now, a.id, &wire.ExchangeReply{Seq: send.Msg.(*wire.Exchange).Seq, Entries: []wire.Entry{{Card: a.card()}, {Card: b.card(), Age: time.Minute}}})
	send = d.tick(t) // b's card is the older one
	if send.To != b.id {
		t.Fatalf("partner = %s, want b, whose card is older", send.To.Short())
	}
	began := d.now
	send = d.tick(t)
	if send.To != a.id || d.now != began.Add(gossip.ReplyTimeout) {
		t.Errorf("after %v the partner is %s, want a after %v", d.now.Sub(began), send.To.Short(), gossip.ReplyTimeout)
	}
	if s := d.Stats(); s.Retried != 1 || !d.has(b) {
		t.Errorf("%+v, b in view: %v; want one retry, and b", s, d.has(b))
	}
}

// Only reachable peers become partners. A message goes over a link or through the peer's hubs.
func TestPartnersAreReachable(t *testing.T) {
	d := newFixture(t, 8)
	hub := newSigner(t, 9)
	gone := newSigner(t, 2)
	linked := newSigner(t, 3)
	s := newSigner(t, 4)
	routed := s.about()
	routed.Hubs = []wire.NodeID{hub.id}
	routed.Seq = 1
	routed.Signature = s.sign(routed.AppendSigned(nil))
	d.path[gone.id] = gossip.Nowhere
	d.path[linked.id] = gossip.Linked
	d.push(hub, wire.Entry{Card: gone.card()}, wire.Entry{Card: linked.card()}, wire.Entry{Card: &routed})
	seen := make(map[wire.NodeID]bool)
	for range 20 {
		send := d.tick(t)
		seen[send.To] = true
		if want := send.To == s.id; want != slices.Equal(send.Via, []wire.NodeID{hub.id}) || want == (send.Via == nil) {
			t.Errorf("the message to %s has the wrong hubs %v", send.To.Short(), send.Via)
		}
	}
	if seen[gone.id] || !seen[linked.id] || !seen[s.id] {
		t.Errorf("partners = %v, want exactly the reachable peers", seen)
	}
}

// A new link is used for an exchange at once.
func TestNewLinkIsUsedAtOnce(t *testing.T) {
	d := newFixture(t, 8)
	hub := newSigner(t, 2)
	began := d.now
	d.LinkUp(d.now, hub.id)
	if send := d.tick(t); send.To != hub.id || send.Via != nil || d.now.Sub(began) > time.Second {
		t.Errorf("to %s through %v after %v, want the link within a second", send.To.Short(), send.Via, d.now.Sub(began))
	}
	d.LinkDown(hub.id)
	for d.now < began.Add(time.Minute) {
		d.now = d.Next()
		if sends := d.Tick(d.now); len(sends) > 0 {
			t.Fatalf("the Sampler sent a message to %s, although it has no peers and no links", sends[0].To.Short())
		}
	}
}

// However often ExchangeEarly is called, a lazy node starts about one exchange in each period.
func TestExchangeEarly(t *testing.T) {
	const periods, within = 10, 2 * time.Second
	self := newSigner(t, 1)
	hub := newSigner(t, 2)

	for _, step := range []mono.Instant{mono.At(within), mono.At(within / 2), mono.At(within / 20)} {
		s := gossip.New(gossip.Config{Card: self.about(), Sign: self.sign, Verify: &checker{}, Lazy: true,
			Reach: func(*wire.Card) gossip.Path { return gossip.Linked }}, 0)
		s.SlowDown(2) // makes it lazy although it knows only the hub
		s.LinkUp(0, hub.id)

		answer := func(now mono.Instant, sends []gossip.Send) int {
			for _, send := range sends {
				s.Receive(now, hub.id, &wire.ExchangeReply{Seq: send.Msg.(*wire.Exchange).Seq})
			}
			return len(sends)
		}

		early := 0
		timed := 0
		for now := step; now < mono.At(periods*s.LazyPeriod()); now = now.Add(step.Elapsed()) {
			for at := s.Next(); at <= now; at = s.Next() {
				timed += answer(at, s.Tick(at))
			}
			early += answer(now, s.ExchangeEarly(now, within))
		}
		if early != periods || timed != 1 {
			t.Errorf("called every %v: got %d early exchanges and %d others, want %d and one for the new link", step, early, timed, periods)
		}
	}
}

// Entries from other nodes do not bring a removed peer back.
func TestRemove(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	b := newSigner(t, 3)
	d.push(a, wire.Entry{Card: a.card()}, wire.Entry{Card: b.card()})
	d.Remove(d.now, b.id)
	for at := d.now; d.now < at.Add(gossip.Expire); d.now = d.now.Add(gossip.Period) {
		if d.has(b) {
			t.Fatalf("b is in the view again %v after its removal", d.now.Sub(at))
		}
		d.Tick(d.now)
		d.push(a, wire.Entry{Card: b.card()})
	}
}

// A node signs its own card every 30 seconds, or sooner after a change, but not for every message.
func TestOwnCardIsSignedAgain(t *testing.T) {
	d := newFixture(t, 8)
	a := newSigner(t, 2)
	ask := func(after time.Duration) wire.Entry {
		d.now = d.now.Add(after)
		return d.push(a, wire.Entry{Card: a.card()}).Entries[0]
	}
	for i, step := range []struct {
		after time.Duration
		free  uint32
		seq   uint64
		age   time.Duration
	}{
		{0, 0, 1, 0},
		{10 * time.Second, 0, 1, 10 * time.Second},
		{20 * time.Second, 0, 2, 0},
		{gossip.Gap, 3, 2, gossip.Gap}, // less than a Period since the last signature
		{gossip.Gap, 3, 3, 0},
		{gossip.Gap, 3, 3, gossip.Gap},
	} {
		if step.free > 0 && step.seq == 2 {
			about := d.about()
			about.Offer.Slots = 4
			about.Free = step.free
			d.Describe(about)
		}
		e := ask(step.after)
		if e.Card.Seq != step.seq || e.Age != step.age || (step.seq == 3 && e.Card.Free != step.free) {
			t.Errorf("step %d: number %d, %v old, %d free; want %d, %v", i, e.Card.Seq, e.Age, e.Card.Free, step.seq, step.age)
		}
		if !new(checker).Verify(e.Card, e.Card.AppendSigned(nil)) {
			t.Errorf("step %d: the card has no valid signature", i)
		}
	}
}

// For any input, the view respects its size and has no duplicates and no entry for the node itself. All
// messages are valid.
func TestViewInvariants(t *testing.T) {
	for _, view := range []int{4, 7, 32} {
		d := newFixture(t, view)
		all := newSigners(t, 2, 60)
		for i := range 400 {
			from := all[i*7%60]
			var list []wire.Entry
			for j := range 5 {
				list = append(list, wire.Entry{Card: all[(i*i+j*11)%60].card(), Age: time.Duration(i*j%200) * time.Second})
			}
			if list[0].Card.ID == list[1].Card.ID {
				t.Fatal("the test repeats a subject")
			}
			if reply := d.push(from, list...); reply != nil && reply.Validate() != nil {
				t.Fatalf("answer %d: %v", i, reply.Validate())
			}
			d.now = d.now.Add(time.Second)
			for _, s := range d.Tick(d.now) {
				if err := s.Msg.Validate(); err != nil {
					t.Fatalf("message %d: %v", i, err)
				}
			}
			seen := make(map[wire.NodeID]bool)
			for _, e := range d.Peers(d.now) {
				if e.Card.ID == d.id || seen[e.Card.ID] || e.Age < 0 || e.Age >= gossip.Expire {
					t.Fatalf("view of size %d after %d exchanges: entry %s (age %v) is a duplicate, the node itself, or expired", view, i, e.Card.ID.Short(), e.Age)
				}
				seen[e.Card.ID] = true
			}
			if len(seen) > view {
				t.Fatalf("%d entries in a view of %d", len(seen), view)
			}
		}
	}
}
