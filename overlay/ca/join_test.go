package ca_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const session wire.SessionID = "abcdefgh"

var secret = []byte("0123456789abcdef")

func authority(t testing.TB) *ca.Authority {
	t.Helper()
	a, err := ca.NewAuthority(session, 0)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func identity(t testing.TB, a *ca.Authority, role wire.Role, site string) *ca.Identity {
	t.Helper()
	id, err := a.Identity(role, site)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func addToken(t testing.TB, s *ca.Signer, tok ca.Token) {
	t.Helper()
	if tok.Secret == nil {
		tok.Secret = secret
	}
	if tok.Joins == 0 {
		tok.Joins = 1
	}
	if err := s.AddToken(tok); err != nil {
		t.Fatal(err)
	}
}

// wantError checks that err matches want, and compares its text with the golden file.
func wantError(t testing.TB, err, want error, oldnew ...string) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want one that matches %q", err, want)
	}
	golden.Check(t, "", err, oldnew...)
}

// join runs one join against a signer over a pipe.
func join(t testing.TB, s *ca.Signer, req ca.JoinRequest) (*ca.Identity, *ca.Signer, error) {
	t.Helper()
	ours, theirs := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = s.ServeJoin(t.Context(), theirs)
	}()
	defer func() { <-done }()
	return ca.Join(t.Context(), ours, req)
}

func TestJoinRefused(t *testing.T) {
	t.Parallel()
	a := authority(t)
	launcher := identity(t, a, wire.RoleLauncher, "home")
	signer := a.Signer(launcher)
	add := func(name string, tok ca.Token) {
		tok.Name = name
		tok.Role = wire.RolePilot
		tok.Site = "das5"
		addToken(t, signer, tok)
	}
	add("good", ca.Token{Joins: 100})
	add("once", ca.Token{Joins: 1})
	add("old", ca.Token{Expires: time.Now().Add(-time.Hour)})
	add("gone", ca.Token{})
	signer.Revoke("gone")
	if _, _, err := join(t, signer, ca.JoinRequest{Pin: a.Pin(), Token: "once", Secret: secret}); err != nil {
		t.Fatal(err)
	}
	other := authority(t)
	pilot := other.Signer(identity(t, other, wire.RolePilot, "das5"))
	addToken(t, pilot, ca.Token{Name: "good", Role: wire.RolePilot, Site: "das5"})

	for _, test := range []struct {
		name   string
		signer *ca.Signer
		req    ca.JoinRequest
		want   error
	}{
		{"unknown", signer, ca.JoinRequest{Token: "what"}, ca.ErrRefused},
		{"revoked", signer, ca.JoinRequest{Token: "gone"}, ca.ErrRefused},
		{"expired", signer, ca.JoinRequest{Token: "old"}, ca.ErrRefused},
		{"used up", signer, ca.JoinRequest{Token: "once"}, ca.ErrRefused},
		{"wrong secret", signer, ca.JoinRequest{Token: "good", Secret: []byte("fedcba9876543210")}, ca.ErrRefused},
		{"pilot requests a signer", signer, ca.JoinRequest{Token: "good", WantSigner: true}, ca.ErrRefused},
		{"wrong session", signer, ca.JoinRequest{Token: "good", Pin: other.Pin()}, ca.ErrUntrusted},
		{"signed by a pilot", pilot, ca.JoinRequest{Token: "good", Pin: other.Pin()}, ca.ErrUntrusted},
	} {
		t.Run(test.name, func(t *testing.T) {
			if test.req.Pin == (ca.Pin{}) {
				test.req.Pin = a.Pin()
			}
			if test.req.Secret == nil {
				test.req.Secret = secret
			}
			_, _, err := join(t, test.signer, test.req)
			wantError(t, err, test.want, a.Pin().String(), "$PIN", other.Pin().String(), "$OTHER_PIN")
		})
	}
}

func TestHubSigner(t *testing.T) {
	t.Parallel()
	a := authority(t)
	signer := a.Signer(identity(t, a, wire.RoleLauncher, "home"))
	addToken(t, signer, ca.Token{Name: "hub", Role: wire.RoleHub, Site: "das5"})
	hub, hubSigner, err := join(t, signer, ca.JoinRequest{Pin: a.Pin(), Token: "hub", Secret: secret, WantSigner: true})
	if err != nil {
		t.Fatal(err)
	}
	// The hub's estimate of the CA's time is late by the duration of the join.
	if left := hubSigner.Expires().Sub(hub.Now()); left > ca.HubValidity+time.Minute || left < ca.HubValidity-time.Hour {
		t.Errorf("the hub's signer is valid for %v, want %v", left, ca.HubValidity)
	}
	for _, tok := range []ca.Token{
		{Name: "x", Secret: secret, Role: wire.RolePilot, Site: "other", Joins: 1},
		{Name: "x", Secret: secret, Role: wire.RoleHub, Site: "das5", Joins: 1},
		{Name: "x", Secret: secret, Role: wire.RoleLauncher, Site: "das5", Joins: 1},
		{Name: "x", Secret: secret, Role: wire.RolePilot, Site: "das5"},
		{Name: "x", Secret: secret[:15], Role: wire.RolePilot, Site: "das5", Joins: 1},
	} {
		if err := hubSigner.AddToken(tok); err == nil {
			t.Errorf("the hub's signer accepted token %+v", tok)
		}
	}
	addToken(t, hubSigner, ca.Token{Name: "p", Role: wire.RolePilot, Site: "das5"})
	id, _, err := join(t, hubSigner, ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret})
	if err != nil {
		t.Fatal(err)
	}
	if id.Role != wire.RolePilot || id.Site != "das5" || id.Session != session || id.Pin() != a.Pin() {
		t.Errorf("the hub admitted a %s of site %s in session %s, want a pilot of its own site and session", id.Role, id.Site, id.Session)
	}
	if d := time.Since(id.Now()); d > 2*time.Second || d < -2*time.Second {
		t.Errorf("the pilot's estimate of the CA's time is off by %v", d)
	}
}

// A recorder is a connection that records the bytes written to it.
type recorder struct {
	net.Conn
	sent bytes.Buffer
}

func (r *recorder) Write(p []byte) (int, error) {
	r.sent.Write(p)
	return r.Conn.Write(p)
}

func TestReplayedJoin(t *testing.T) {
	t.Parallel()
	a := authority(t)
	signer := a.Signer(identity(t, a, wire.RoleLauncher, "home"))
	addToken(t, signer, ca.Token{Name: "p", Role: wire.RolePilot, Site: "das5", Joins: 2})
	serve := func(c net.Conn) chan error {
		done := make(chan error, 1)
		go func() {
			_, err := signer.ServeJoin(t.Context(), c)
			done <- err
		}()
		return done
	}
	ours, theirs := net.Pipe()
	done := serve(theirs)
	rec := &recorder{Conn: ours}
	req := ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret}
	if _, _, err := ca.Join(t.Context(), rec, req); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for range 3 {
		ours, theirs = net.Pipe()
		done = serve(theirs)
		go func() {
			_, _ = ours.Write(rec.sent.Bytes())
			ours.Close()
		}()
		got, _ := io.ReadAll(ours)
		if err := <-done; err == nil {
			t.Errorf("a replayed join was admitted, with an answer of %d bytes", len(got))
		}
	}
	// The token still has its second join.
	if _, _, err := join(t, signer, req); err != nil {
		t.Error(err)
	}
}

func TestJoinLimits(t *testing.T) {
	t.Parallel()
	a := authority(t)
	signer := a.Signer(identity(t, a, wire.RoleLauncher, "home"))
	t.Run("bytes", func(t *testing.T) {
		ours, theirs := net.Pipe()
		done := make(chan error, 1)
		go func() {
			_, err := signer.ServeJoin(t.Context(), theirs)
			done <- err
		}()
		go func() { _, _ = io.Copy(io.Discard, ours) }()
		// Repeat a TLS record that never completes a handshake message.
		record := append([]byte{22, 3, 1, 0x20, 0x00, 1, 0, 0xff, 0xff}, make([]byte, 0x2000-4)...)
		var err error
		for err == nil {
			_, err = ours.Write(record)
		}
		if err := <-done; err == nil {
			t.Error("ServeJoin succeeded, want an error")
		}
	})
	t.Run("concurrent joins", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error, 65)
		var ends []net.Conn
		for range 65 {
			ours, theirs := net.Pipe()
			ends = append(ends, ours)
			go func() {
				_, err := signer.ServeJoin(ctx, theirs)
				results <- err
			}()
		}
		wantError(t, <-results, ca.ErrRefused)
		cancel()
		for range 64 {
			if err := <-results; err == nil || errors.Is(err, ca.ErrRefused) {
				t.Errorf("cancelled join: got error %v, want an error other than ErrRefused", err)
			}
		}
		for _, c := range ends {
			c.Close()
		}
	})
}

func TestAuthorityPEMRoundTrip(t *testing.T) {
	t.Parallel()
	a := authority(t)
	b, err := a.MarshalPEM()
	if err != nil {
		t.Fatal(err)
	}
	same, err := ca.ParseAuthority(b)
	if err != nil {
		t.Fatal(err)
	}
	if same.Pin() != a.Pin() || same.Session() != session {
		t.Errorf("the parsed authority has pin %v and session %s, want those of the original", same.Pin(), same.Session())
	}
	if pin, err := ca.ParsePin(a.Pin().String()); err != nil || pin != a.Pin() {
		t.Errorf("ParsePin = %v, %v; want the original pin", pin, err)
	}
	// Identities from the original and from the parsed authority trust each other.
	x := identity(t, a, wire.RoleLauncher, "home")
	y := identity(t, same, wire.RolePilot, "home")
	if err := errors.Join(verifyCard(x, cardOf(y)), verifyCard(y, cardOf(x))); err != nil {
		t.Error(err)
	}
	for i := range len(b) / 7 {
		bad := bytes.Clone(b)
		bad = append(bad[:i*7], bad[i*7+1:]...)
		if got, err := ca.ParseAuthority(bad); err == nil && got.Pin() != a.Pin() {
			t.Fatalf("deleting byte %d gives a different authority, want an error", i*7)
		}
	}
	junk := make([]byte, 1000)
	rand.Read(junk)
	if _, err := ca.ParseAuthority(junk); err == nil {
		t.Error("ParseAuthority accepted random bytes")
	}
}

func TestRenew(t *testing.T) {
	t.Parallel()
	a := authority(t)
	signer := a.Signer(identity(t, a, wire.RoleLauncher, "home"))
	addToken(t, signer, ca.Token{Name: "p", Role: wire.RolePilot, Site: "das5", Joins: 2})
	req := ca.JoinRequest{Pin: a.Pin(), Token: "p", Secret: secret}
	first, _, err := join(t, signer, req)
	if err != nil {
		t.Fatal(err)
	}
	req.Renew = first
	second, _, err := join(t, signer, req)
	if err != nil {
		t.Fatal(err)
	}
	if second.ID != first.ID || second == first {
		t.Errorf("node %v was renewed as %v, want a new identity with the same ID", first.ID, second.ID)
	}
}
