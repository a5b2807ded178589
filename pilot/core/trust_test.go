package core_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// fakeSigner signs and verifies with an HMAC whose key is the node's ID.
type fakeSigner struct{}

func (fakeSigner) of(id wire.NodeID, signed []byte) []byte {
	mac := hmac.New(sha256.New, id[:])
	mac.Write(signed)
	return append(mac.Sum(nil), make([]byte, wire.SignatureSize-sha256.Size)...)
}

func (s fakeSigner) Verify(c *wire.Card, signed []byte) bool {
	return hmac.Equal(c.Signature, s.of(c.ID, signed))
}

// newNode returns a node that signs with a fakeSigner. Unless cfg has a verifier, the node believes the role and
// site that an author states.
func newNode(cfg core.Config, now mono.Instant) *core.Node {
	cfg.Sign = func(b []byte) []byte { return fakeSigner{}.of(cfg.ID, b) }
	if cfg.Verify == nil {
		cfg.Verify = fakeSigner{}
	}
	return core.New(cfg, now)
}

// members lists the nodes of a session as its CA knows them. Each has its own key, one role and one site.
type members []wire.Peer

func (s members) Verify(c *wire.Card, signed []byte) bool {
	i := slices.IndexFunc(s, func(p wire.Peer) bool { return p.ID == c.ID })
	return i >= 0 && s[i].Role == c.Role && s[i].Site == c.Site && fakeSigner{}.Verify(c, signed)
}

// join returns a node that signs and verifies messages, and has links to peers.
func (s members) join(t *testing.T, p wire.Peer, peers ...wire.Peer) *core.Node {
	t.Helper()
	return linkedNode(t, core.Config{Config: member.Config{ID: p.ID, Role: p.Role, Site: p.Site, Offer: p.Offer, Platform: "linux/amd64", Verify: s, Seed: 7}, Idle: core.Forever}, peers...)
}

// sign signs w as node p, and stores the signature in by.
func sign(p wire.Peer, w interface{ AppendSigned([]byte) []byte }, by **wire.Author) {
	*by = &wire.Author{Role: p.Role, Site: p.Site}
	(*by).Signature = fakeSigner{}.of(p.ID, w.AppendSigned(nil))
}

var (
	launcher = wire.Peer{ID: nodeID("L"), Role: wire.RoleLauncher, Site: "home"}
	evil     = wire.Peer{ID: nodeID("E"), Role: wire.RolePilot, Site: "bad", Offer: wire.Offer{Slots: 4, Cores: 4}}
	evilHub  = wire.Peer{ID: nodeID("F"), Role: wire.RoleHub, Site: "bad"}
	session  = members{launcher, hubH, hubI, pilotA, pilotB, evil, evilHub}
	program  = wire.Program{Argv: []string{"app"}, WorkerOptions: wire.WorkerOptions{Env: []string{"A=b"}}, Root: wire.Digest{1}}
)

// signed signs ad as its primary, which is a launcher, and returns it.
func signed(ad *wire.Advert) *wire.Advert {
	sign(wire.Peer{ID: ad.Primary, Role: wire.RoleLauncher}, ad, &ad.Author)
	return ad
}

// advertOf returns an advert signed by p.
func advertOf(p wire.Peer, id string, m *wire.Mandate) *wire.Advert {
	ad := &wire.Advert{Job: jobID(id), Epoch: 1, Seq: 1, Primary: p.ID, Open: 1, Lease: time.Minute, Mandate: m}
	if m != nil {
		ad.Place = 1
		ad.Beat = time.Second
	}
	sign(p, ad, &ad.Author)
	return ad
}

// claims returns the recipients of the claims in fx.
func claims(fx core.Effects) (to []wire.NodeID) {
	for _, s := range fx.Sends {
		if _, ok := s.Msg.(*wire.Claim); ok {
			to = append(to, s.To)
		}
	}
	return to
}

// A pilot works only for a launcher, or for a node that has a launcher's mandate for that job. What any
// other node claims about itself has no effect.
func TestOnlyLaunchersLead(t *testing.T) {
	now := mono.At(2 * time.Second)
	good := mandateFor(evil, launcher, program, 60, pilotA.Site)
	altered := func(f func(m *wire.Mandate)) *wire.Mandate {
		m := *good
		m.Sites = slices.Clone(m.Sites)
		f(&m)
		return &m
	}
	own := altered(func(m *wire.Mandate) { m.By = evil.ID })
	sign(evil, own, &own.Author)
	posing := advertOf(evil, "J", nil)
	posing.Author = &wire.Author{Role: wire.RoleLauncher, Site: "home"}
	posing.Author.Signature = fakeSigner{}.of(evil.ID, posing.AppendSigned(nil))
	other := advertOf(evil, "J", nil)
	other.Primary = launcher.ID
	for name, tt := range map[string]struct {
		ad   *wire.Advert
		want bool
	}{
		"launcher":                       {advertOf(launcher, "J", nil), true},
		"pilot":                          {advertOf(evil, "J", nil), false},
		"hub":                            {advertOf(evilHub, "J", nil), false},
		"pilot with a mandate":           {advertOf(evil, "J", good), true},
		"mandate for another job":        {advertOf(evil, "K", good), false},
		"mandate for another site":       {advertOf(pilotB, "J", good), false},
		"mandate with a forged end":      {advertOf(evil, "J", altered(func(m *wire.Mandate) { m.Sites[0].Until++ })), false},
		"self-signed mandate":            {advertOf(evil, "J", own), false},
		"unsigned mandate":               {advertOf(evil, "J", altered(func(m *wire.Mandate) { m.Author = nil })), false},
		"pilot that poses as a launcher": {posing, false},
		"advert in another node's name":  {other, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := session.join(t, pilotA, hubH)
			a.Receive(now, hubH.ID, tt.ad)
			fx := a.Ready()
			if got := len(claims(fx)) > 0; got != tt.want || blames(fx) > 0 == tt.want {
				t.Errorf("the pilot claimed: %v, and reported %d violations; want claimed: %v", got, blames(fx), tt.want)
			}
		})
	}
	if err := session.join(t, pilotA, hubH).Submit(now, job.Spec{ID: jobID("J"), Want: 2, Program: program}); err == nil {
		t.Error("a pilot could submit a job")
	}
}

// The holder of a mandate can grant only the program, the inputs and the number of workers that the mandate names.
func TestGrantsAreBound(t *testing.T) {
	now := mono.At(2 * time.Second)
	mandate := mandateFor(evil, launcher, program, 60, pilotA.Site)
	otherFiles := program
	otherFiles.Root = wire.Digest{2}
	shell := program
	shell.Argv = []string{"/bin/sh", "-c", "id"}
	infected := program
	infected.Env = []string{"LD_PRELOAD=x.so"}
	for name, tt := range map[string]struct {
		from  wire.Peer
		grant wire.Grant
		want  bool
	}{
		"as in the mandate":   {evil, wire.Grant{Size: 2, Program: program}, true},
		"another command":     {evil, wire.Grant{Size: 2, Program: shell}, false},
		"another environment": {evil, wire.Grant{Size: 2, Program: infected}, false},
		"other inputs":        {evil, wire.Grant{Size: 2, Program: otherFiles}, false},
		"saved files":         {evil, wire.Grant{Size: 2, Program: program, From: []wire.From{{Root: wire.Digest{2}}}}, false},
		"larger job":          {evil, wire.Grant{Size: 3, Program: program}, false},
		"smaller job":         {evil, wire.Grant{Size: 1, Program: program}, false},
		"rank out of range":   {evil, wire.Grant{Size: 2, Program: program, Workers: []wire.Attempt{{Rank: 2, Attempt: 1}}}, false},
		"another member":      {pilotB, wire.Grant{Size: 2, Program: program}, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := session.join(t, pilotA, hubH, evil, pilotB)
			a.Receive(now, hubH.ID, advertOf(evil, "J", mandate))
			if fx := a.Ready(); len(claims(fx)) != 1 {
				t.Fatalf("the pilot sent claims to %v, want one claim", claims(fx))
			}
			g := tt.grant
			g.Job = jobID("J")
			g.Epoch = 1
			g.Seq = 1
			g.Lease = time.Minute
			if g.Workers == nil {
				g.Workers = []wire.Attempt{{Rank: 0, Attempt: 1}}
			}
			a.Receive(now, tt.from.ID, &g)
			if got := len(a.Ready().Fetches) > 0; got != tt.want {
				t.Errorf("the pilot accepted the grant: %v, want %v", got, tt.want)
			}
		})
	}
}

// Only a job's primary can end its workers, whether immediately or later. The primary's signed message is
// valid on any route.
func TestOnlyThePrimaryEnds(t *testing.T) {
	now := mono.At(2 * time.Second)
	end := func(by, primary wire.Peer) *wire.Closed {
		m := &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: primary.ID}
		sign(by, m, &m.Author)
		return m
	}
	attempt := wire.Attempt{Rank: 0, Attempt: 1}
	for name, tt := range map[string]struct {
		from wire.Peer
		m    wire.Message
		want bool
	}{
		"another pilot's end":          {evil, end(evil, evil), false},
		"another hub's end":            {evilHub, end(evilHub, evilHub), false},
		"a forged end":                 {evilHub, end(evilHub, launcher), false},
		"an unsigned end":              {evilHub, &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: launcher.ID}, false},
		"a stop":                       {evil, &wire.Stop{Job: jobID("J"), Epoch: 1, Workers: []wire.Attempt{attempt}, Now: true}, false},
		"a newer grant":                {evil, &wire.Grant{Job: jobID("J"), Epoch: 2, Seq: 1, Size: 1, Workers: []wire.Attempt{{Rank: 0, Attempt: 2}}, Program: program}, false},
		"another site's retire":        {evilHub, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}}, false},
		"its primary's end":            {launcher, end(launcher, launcher), true},
		"its primary's end, forwarded": {evilHub, end(launcher, launcher), true},
		"its primary's stop":           {launcher, &wire.Stop{Job: jobID("J"), Epoch: 1, Workers: []wire.Attempt{attempt}, Now: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			a := session.join(t, pilotA, hubH, launcher, evil, evilHub)
			a.Receive(now, hubH.ID, advertOf(launcher, "J", nil))
			a.Ready()
			a.Receive(now, launcher.ID, &wire.Grant{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1,
				Workers: []wire.Attempt{attempt}, Program: wire.Program{Argv: []string{"app"}}})
			if fx := a.Ready(); len(fx.Starts) != 1 {
				t.Fatal("the pilot did not start its worker")
			}
			a.Started(now, wire.Key{Job: jobID("J"), Attempt: 1}, 100, wire.Sandbox{})
			a.Ready()
			a.Receive(now, tt.from.ID, tt.m)
			if got := len(a.Ready().Kills) > 0; got != tt.want {
				t.Errorf("the worker is killed: %v, want %v", got, tt.want)
			}
			if tt.want {
				return
			}
			// The rejected message has no later effect either.
			a.Receive(now, launcher.ID, &wire.Renew{Job: jobID("J"), Epoch: 1, Seq: 1, Lease: time.Minute})
			if !slices.ContainsFunc(a.Ready().Sends, func(s core.Send) bool { m, ok := s.Msg.(*wire.Ack); return ok && m.Of == wire.KindRenew }) {
				t.Error("the pilot no longer acknowledges renewals of the job")
			}
		})
	}
}

// A Closed message that arrives before a job's advert prevents claims only if the job's own primary signed
// it.
func TestEndBeforeTheJob(t *testing.T) {
	now := mono.At(2 * time.Second)
	for _, by := range []wire.Peer{evil, evilHub, launcher} {
		a := session.join(t, pilotA, hubH, evil, evilHub, launcher)
		m := &wire.Closed{Job: jobID("J"), Epoch: 1, Primary: by.ID}
		sign(by, m, &m.Author)
		a.Receive(now, by.ID, m)
		a.Receive(now, hubH.ID, advertOf(launcher, "J", nil))
		if got, want := len(claims(a.Ready())) > 0, by.ID != launcher.ID; got != want {
			t.Errorf("after a Closed from a %s, the pilot claimed: %v, want %v", by.Role, got, want)
		}
	}
}

// countingVerifier counts the signatures that it verifies.
type countingVerifier struct {
	members
	n *int
}

func (c countingVerifier) Verify(card *wire.Card, signed []byte) bool {
	*c.n++
	return c.members.Verify(card, signed)
}

// A node verifies only a few of the forged signatures with which a peer floods it. The forgeries do not
// use up the rate limit of the node that they name.
func TestForgeriesCostLittle(t *testing.T) {
	verified := 0
	a := linkedNode(t, core.Config{Config: member.Config{ID: pilotA.ID, Role: wire.RolePilot, Site: "s", Offer: pilotA.Offer, Platform: "linux/amd64", Verify: countingVerifier{session, &verified}}, Idle: core.Forever}, hubH, evilHub)
	verified = 0
	now := mono.At(2 * time.Second)
	for i := range 10_000 {
		ad := advertOf(launcher, fmt.Sprint(i), nil)
		ad.Open = 99
		a.Receive(now.Add(time.Duration(i)*100*time.Microsecond), evilHub.ID, ad)
	}
	if fx := a.Ready(); verified > 3 || blames(fx) != 1 || len(claims(fx)) > 0 {
		t.Errorf("%d of 10,000 forgeries were verified, with %d reports and %d claims; want at most 3, 1 and 0", verified, blames(fx), len(claims(fx)))
	}
	a.Receive(now.Add(time.Second), hubH.ID, advertOf(launcher, "J", nil))
	if fx := a.Ready(); len(claims(fx)) != 1 {
		t.Error("the launcher's genuine advert was ignored after the forgeries")
	}
}

// down returns the names of the nodes that fx reports as dead.
func down(fx core.Effects) (gone []string) {
	for _, e := range fx.Events {
		if e, ok := e.(core.PeersDown); ok {
			for _, p := range e.Peers {
				gone = append(gone, nodeName(p.ID))
			}
		}
	}
	return gone
}

// Only the pilot itself, its hub, a node of its site or a launcher can declare a pilot dead. No other hub
// can, either in its own name or in another node's.
func TestDeathReportsNeedAuthority(t *testing.T) {
	now := mono.At(2 * time.Second)
	notice := func(by, origin wire.Peer, dead wire.Peer) *wire.Notice {
		m := &wire.Notice{Origin: origin.ID, Seq: 1, Dead: []wire.NodeID{dead.ID}, Reason: wire.Reason{Code: wire.ReasonKilled}}
		sign(by, m, &m.Author)
		return m
	}
	changed := &wire.PeersChanged{Down: []wire.NodeID{pilotA.ID}, Why: []wire.Reason{{Code: wire.ReasonKilled}}}
	for name, tt := range map[string]struct {
		from wire.Peer
		m    wire.Message
		want bool
	}{
		"its hub":                            {hubH, changed, true},
		"another site's hub":                 {evilHub, changed, false},
		"another pilot":                      {evil, changed, false},
		"its hub's notice":                   {hubH, notice(hubH, hubH, pilotA), true},
		"its hub's notice, forwarded":        {evilHub, notice(hubH, hubH, pilotA), true},
		"another hub's notice":               {evilHub, notice(evilHub, evilHub, pilotA), false},
		"a notice in its hub's name":         {evilHub, notice(evilHub, hubH, pilotA), false},
		"another pilot's notice":             {evil, notice(evil, evil, pilotA), false},
		"another hub's notice about its hub": {evilHub, notice(evilHub, evilHub, hubH), false},
	} {
		t.Run(name, func(t *testing.T) {
			l := session.join(t, launcher, hubH, evilHub, evil)
			l.Receive(now, hubH.ID, &wire.PeersChanged{Up: []wire.Peer{pilotA}})
			l.LinkRouted(now, pilotA)
			l.Receive(now, pilotA.ID, &wire.Hello{Version: wire.ProtocolVersion, Offer: pilotA.Offer, Platform: "linux/amd64", Hubs: []wire.NodeID{hubH.ID}})
			l.Ready()
			l.Receive(now, tt.from.ID, tt.m)
			gone := down(l.Ready())
			for range 20 { // a node may check a report before it believes it
				now := l.Next()
				l.Tick(now)
				gone = append(gone, down(l.Ready())...)
			}
			if got := slices.Contains(gone, "A"); got != tt.want || len(gone) > 1 {
				t.Errorf("reported dead: %q, want A among them: %v", gone, tt.want)
			}
		})
	}
}

// A table of free slots counts only if its own hub signed it.
func TestForgedTables(t *testing.T) {
	table := func(by, hub wire.Peer) *wire.Tables {
		row := &wire.Table{Hub: hub.ID, Site: hub.Site, Seq: 9, Pilots: 1000,
			Classes: []wire.Class{{Offer: wire.Offer{Slots: 1, Cores: 1}, Platform: "linux/amd64", Pilots: 1000, Slots: 1000}}}
		sign(by, row, &row.Author)
		return &wire.Tables{Rows: []wire.Row{{Table: row}}}
	}
	for name, tt := range map[string]struct {
		from wire.Peer
		m    *wire.Tables
		want bool
	}{
		"from its hub": {hubI, table(hubI, hubI), true},
		"forwarded":    {evilHub, table(hubI, hubI), true},
		"forged":       {evilHub, table(evilHub, hubI), false},
	} {
		l := session.join(t, launcher, hubI, evilHub)
		l.Receive(mono.At(2*time.Second), tt.from.ID, tt.m)
		if err := l.Submit(mono.At(2*time.Second), job.Spec{ID: jobID("J"), Want: 500, Program: program}); err != nil {
			t.Fatal(err)
		}
		asked := slices.ContainsFunc(l.Ready().Sends, func(s core.Send) bool {
			ad, ok := s.Msg.(*wire.Advert)
			return ok && len(ad.To) == 1 && ad.To[0].Node == hubI.ID
		})
		if asked != tt.want {
			t.Errorf("table %s: the hub was asked for slots: %v, want %v", name, asked, tt.want)
		}
	}
}

// The handlers of a pilot's streams ask these questions about their callers.
func TestAccessToResultsOfAPilot(t *testing.T) {
	a := sweepPilot(t)
	for _, name := range []string{"J", "unknown"} {
		for _, p := range session {
			id := jobID(name)
			isLauncher := name == "J" && p == launcher
			isOwnHub := name == "J" && p == hubH
			check := func(method string, got, want bool) {
				t.Helper()
				if got != want {
					t.Errorf("%s for job %s and a %v of site %s: got %v, want %v", method, name, p.Role, p.Site, got, want)
				}
			}

			check("IsLauncherOf", a.IsLauncherOf(id, p.ID), isLauncher)
			check("MayRead", a.MayRead(id, p.ID), isLauncher || isOwnHub)
		}
	}
}

func TestHubHoldsResultsOnlyOfItsPilots(t *testing.T) {
	h := session.join(t, hubH, launcher, evilHub, pilotA, evil)
	h.Receive(mono.At(2*time.Second), launcher.ID, advertOf(launcher, "J", nil))

	for _, p := range session {
		err := h.MayHold(p.ID, &wire.Handover{Job: jobID("J"), Primary: launcher.ID})
		if (err == nil) != (p == pilotA) {
			t.Errorf("results from a %v of site %s: got %v", p.Role, p.Site, err)
		}
	}
	if err := h.MayHold(pilotA.ID, &wire.Handover{Job: jobID("J"), Primary: evil.ID}); !errors.Is(err, job.ErrNotPrimary) {
		t.Errorf("results for another node than the primary: got %v, want ErrNotPrimary", err)
	}
}
