package ca_test

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A chain that was valid once must not make any other chain valid, nor stay valid after it has expired.
func TestVerifyAfterValidChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := authority(t)
		launcher := identity(t, a, wire.RoleLauncher, "home")
		pilot, _ := pilotOfHub(t, a, launcher, "das5")
		chain, err := x509.ParseCertificates(slices.Concat(pilot.TLSConfig("").Certificates[0].Certificate...))
		if err != nil {
			t.Fatal(err)
		}
		check := func(name string, by *ca.Identity, chain []*x509.Certificate, want bool) {
			t.Helper()
			m, err := by.Verify(tls.ConnectionState{PeerCertificates: chain}, "")
			if (err == nil) != want || (want && (m.ID != pilot.ID || !m.ByHub)) {
				t.Errorf("%s: got %+v and error %v, want valid = %v", name, m, err, want)
			}
		}
		check("first time", launcher, chain, true)
		check("second time", launcher, chain, true)
		check("without the hub's certificate", launcher, chain[:1], false)
		check("in another session", identity(t, authority(t), wire.RoleLauncher, "home"), chain, false)
		advance(ca.HubValidity + time.Hour)
		check("expired", launcher, chain, false)
	})
}
