package ca_test

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// cardOf returns a node's signed card.
func cardOf(id *ca.Identity) *wire.Card {
	c := &wire.Card{ID: id.ID, Role: id.Role, Site: id.Site, Offer: wire.Offer{Slots: 4}, Seq: 1, Proof: id.Proof()}
	c.Signature = id.Sign(c.AppendSigned(nil))
	return c
}

func verifyCard(by *ca.Identity, c *wire.Card) error {
	return by.VerifyCard(c, c.AppendSigned(nil))
}

// pilotOfHub returns a pilot and the hub of its site that admitted it.
func pilotOfHub(t *testing.T, a *ca.Authority, launcher *ca.Identity, site string) (pilot, hub *ca.Identity) {
	t.Helper()
	root := a.Signer(launcher)
	addToken(t, root, ca.Token{Name: "hub-" + site, Role: wire.RoleHub, Site: site, Joins: 1})
	hub, signer, err := join(t, root, ca.JoinRequest{Pin: a.Pin(), Token: "hub-" + site, Secret: secret, WantSigner: true})
	if err != nil {
		t.Fatal(err)
	}
	addToken(t, signer, ca.Token{Name: "pilot", Role: wire.RolePilot, Site: site, Joins: 1})
	pilot, _, err = join(t, signer, ca.JoinRequest{Pin: a.Pin(), Token: "pilot", Secret: secret})
	if err != nil {
		t.Fatal(err)
	}
	return pilot, hub
}

func TestVerifyCard(t *testing.T) {
	t.Parallel()
	a := authority(t)
	launcher := identity(t, a, wire.RoleLauncher, "home")
	pilot, hub := pilotOfHub(t, a, launcher, "das5")
	for _, id := range []*ca.Identity{launcher, hub, pilot, identity(t, a, wire.RolePilot, "das4")} {
		c := cardOf(id)
		if err := c.Validate(); err != nil {
			t.Errorf("card of a %s: %v", id.Role, err)
		}
		for _, by := range []*ca.Identity{launcher, hub, pilot} {
			if err := verifyCard(by, c); err != nil {
				t.Errorf("card of a %s, verified by a %s: %v", id.Role, by.Role, err)
			}
		}
		v := pilot.Verifier()
		for range 2 { // the second call finds the proof in the cache
			if !v.Verify(c, c.AppendSigned(nil)) {
				t.Errorf("the verifier rejected the card of a %s", id.Role)
			}
		}
	}
}

func TestRefusedCards(t *testing.T) {
	t.Parallel()
	a := authority(t)
	b := authority(t)
	launcher := identity(t, a, wire.RoleLauncher, "home")
	stranger := identity(t, b, wire.RoleLauncher, "home")
	pilot, hub := pilotOfHub(t, a, launcher, "das5")
	neighbour, _ := pilotOfHub(t, a, launcher, "das4")
	direct := identity(t, a, wire.RolePilot, "das5")
	foreign, _ := pilotOfHub(t, b, stranger, "das5")

	// as changes a node's card and signs it again, as a dishonest node could.
	as := func(by *ca.Identity, change func(*wire.Card)) *wire.Card {
		c := cardOf(by)
		change(c)
		c.Signature = by.Sign(c.AppendSigned(nil))
		return c
	}
	const member = ed25519.PublicKeySize + 8 + ed25519.SignatureSize
	for name, c := range map[string]*wire.Card{
		"another session":           cardOf(foreign),
		"another session's CA":      cardOf(stranger),
		"another site":              as(pilot, func(c *wire.Card) { c.Site = "das4" }),
		"another site, by the CA":   as(direct, func(c *wire.Card) { c.Site = "das4" }),
		"role appended to the site": as(pilot, func(c *wire.Card) { c.Site = "das5\x01" }),
		"a pilot as hub":            as(pilot, func(c *wire.Card) { c.Role = wire.RoleHub }),
		"a pilot as launcher":       as(direct, func(c *wire.Card) { c.Role = wire.RoleLauncher }),
		"a hub as pilot":            as(hub, func(c *wire.Card) { c.Role = wire.RolePilot }),
		"another node's proof":      as(pilot, func(c *wire.Card) { c.Proof = direct.Proof() }),
		"another node's name and proof": as(pilot, func(c *wire.Card) {
			c.Proof = direct.Proof()
			c.ID = direct.ID
		}),
		"another hub's warrant": as(pilot, func(c *wire.Card) {
			c.Proof = slices.Concat(pilot.Proof()[:member], neighbour.Proof()[member:])
		}),
		"a pilot that signs pilots":    as(pilot, func(c *wire.Card) { c.Proof = slices.Concat(pilot.Proof()[:member], direct.Proof()) }),
		"warrant without member proof": as(pilot, func(c *wire.Card) { c.Proof = pilot.Proof()[member:] }),
		"member proof without warrant": as(pilot, func(c *wire.Card) { c.Proof = pilot.Proof()[:member] }),
		"no proof":                     as(direct, func(c *wire.Card) { c.Proof = nil }),
		"later expiry":                 as(direct, func(c *wire.Card) { c.Proof = slices.Clone(c.Proof); c.Proof[ed25519.PublicKeySize]++ }),
		"proof too long":               as(direct, func(c *wire.Card) { c.Proof = append(slices.Clone(c.Proof), 0) }),
		"changed after it was signed":  func() *wire.Card { c := cardOf(direct); c.Free = 3; return c }(),
		"another node's signature":     func() *wire.Card { c := cardOf(direct); c.Signature = cardOf(pilot).Signature; return c }(),
		"another node's ID":            func() *wire.Card { c := cardOf(direct); c.ID = pilot.ID; return c }(),
	} {
		if err := verifyCard(launcher, c); !errors.Is(err, ca.ErrUntrusted) {
			t.Errorf("%s: got error %v, want ErrUntrusted", name, err)
		}
		v := launcher.Verifier()
		for _, good := range []*ca.Identity{pilot, direct, hub, neighbour} {
			if g := cardOf(good); !v.Verify(g, g.AppendSigned(nil)) {
				t.Fatal("a valid card was rejected")
			}
		}
		if v.Verify(c, c.AppendSigned(nil)) {
			t.Errorf("%s: accepted by a verifier that has cached the valid proofs", name)
		}
	}
}

// A proof expires when the certificate of its signer does.
func TestProofExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := ca.NewAuthority("abcdefgh", ca.HubValidity+48*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		launcher := identity(t, a, wire.RoleLauncher, "home")
		pilot, hub := pilotOfHub(t, a, launcher, "das5")
		v := launcher.Verifier()
		good := func(id *ca.Identity) bool {
			c := cardOf(id)
			cached := v.Verify(c, c.AppendSigned(nil))
			err := verifyCard(launcher, c)
			if cached != (err == nil) {
				t.Errorf("%s: verification without the cache returns %v, but with the cache %v", id.Role, err, cached)
			}
			return err == nil
		}
		if !good(pilot) || !good(hub) {
			t.Error("a new proof was rejected")
		}
		advance(ca.HubValidity + time.Hour)
		if good(pilot) {
			t.Error("a pilot's proof is still valid after its hub's signer has expired")
		}
		if !good(hub) {
			t.Error("a hub's own proof expired with its signer, although the CA issued it")
		}
		advance(48 * time.Hour)
		if good(hub) {
			t.Error("a hub's proof is still valid after the session's CA has expired")
		}
	})
}

// The verifier's cache has a bounded size, and eviction never causes a valid card to be rejected.
func TestVerifierBounded(t *testing.T) {
	t.Parallel()
	a := authority(t)
	launcher := identity(t, a, wire.RoleLauncher, "home")
	first := cardOf(launcher)
	v := launcher.Verifier()
	for range 600 {
		c := cardOf(identity(t, a, wire.RolePilot, "das5"))
		if !v.Verify(c, c.AppendSigned(nil)) || !v.Verify(first, first.AppendSigned(nil)) {
			t.Fatal("a valid card was rejected")
		}
	}
	if n := ca.CachedProofs(v); n > 512 {
		t.Errorf("the cache holds %d proofs, want at most 512", n)
	}
}

func BenchmarkVerifyCard(b *testing.B) {
	a, err := ca.NewAuthority("abcdefgh", time.Hour)
	if err != nil {
		b.Fatal(err)
	}
	id, err := a.Identity(wire.RolePilot, "das5")
	if err != nil {
		b.Fatal(err)
	}
	c := cardOf(id)
	signed := c.AppendSigned(nil)
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			if err := id.VerifyCard(c, signed); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("again", func(b *testing.B) {
		v := id.Verifier()
		for b.Loop() {
			if !v.Verify(c, signed) {
				b.Fatal("refused")
			}
		}
	})
}

// advance lets d pass on the fake clock of a synctest bubble.
func advance(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // no real time passes
}
