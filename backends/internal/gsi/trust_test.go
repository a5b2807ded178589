package gsi_test

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
)

type chain = []*x509.Certificate

func trusted(t *testing.T) (ca *gatekeeper.CA, trust *gsi.Trust, dir string) {
	ca = gatekeeper.NewCA(t, "testbed")
	home := t.TempDir()
	ca.Install(t, home, ca.Issue(t, "Alice"))
	dir = filepath.Join(home, ".globus", "certificates")
	trust, err := gsi.ReadTrust(dir)
	if err != nil {
		t.Fatal(err)
	}
	return ca, trust, dir
}

func TestVerifyHost(t *testing.T) {
	ca, trust, _ := trusted(t)
	for _, c := range []struct {
		common string
		names  []string
		ok     bool
	}{
		{"host/grid.example", nil, true},
		{"GRID.example", nil, true},
		{"other", []string{"grid.example"}, true},
		{"host/grid.example", []string{"other"}, false},
		{"host/grid.example.org", nil, false},
		{"ftp/grid.example", nil, false},
	} {
		host := ca.Issue(t, c.common, func(x *x509.Certificate) { x.DNSNames = c.names })
		if err := trust.VerifyHost(chain{host.Cert}, "grid.example", time.Now()); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestVerifySame(t *testing.T) {
	ca, trust, _ := trusted(t)
	now := time.Now()
	alice := ca.Issue(t, "Alice")
	bob := ca.Issue(t, "Bob")
	proxy := func(of gatekeeper.Identity, left time.Duration) *x509.Certificate {
		c, err := (&gsi.Credential{Chain: chain{of.Cert}, Key: of.Key}).Proxy(of.Key, now.Add(-time.Hour), now.Add(left))
		if err != nil {
			t.Fatal(err)
		}
		return c.Chain[0]
	}
	forger := gatekeeper.NewCA(t, "forger").Identity
	forger.Cert.RawSubject = alice.Cert.RawSubject
	for name, c := range map[string]chain{
		"good":              {proxy(alice, time.Hour), alice.Cert},
		"expired":           {proxy(alice, -time.Minute), alice.Cert},
		"forged":            {proxy(forger, time.Hour), alice.Cert},
		"wrong issuer name": {proxy(bob, time.Hour), alice.Cert},
		"wrong owner":       {proxy(bob, time.Hour), bob.Cert},
		"owner appended":    {bob.Cert, alice.Cert},
		"no owner":          {proxy(alice, time.Hour)},
		"empty":             {},
	} {
		if err := trust.VerifySame(c, alice.Cert, now); (err == nil) != (name == "good") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSigningPolicy(t *testing.T) {
	ca, trust, dir := trusted(t)
	alice := ca.Issue(t, "Alice Grid")
	const ours = "# comment\n access_id_CA  X509  '/CN=testbed'\n pos_rights globus CA:sign\n"
	for policy, ok := range map[string]bool{
		ours + `cond_subjects globus '"/O=Other/*"  "/O=Testbed/CN=Alice Gri?"'`: true,
		ours + "cond_subjects globus '\"/O=Other/*\"\n \"/o=testbed/*\"'":        true,
		ours + `cond_subjects globus '/O=Testbed/*'`:                             true,
		ours + `cond_subjects globus '"/O=Testbed"'`:                             false,
		ours + `# cond_subjects globus '"*"'`:                                    false,
		ours + "access_id_CA X509 '/CN=other'\ncond_subjects globus '\"*\"'":     false,
	} {
		if err := os.WriteFile(filepath.Join(dir, ca.Hash()+".signing_policy"), []byte(policy), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := trust.Owner(chain{alice.Cert}, time.Now()); (err == nil) != ok {
			t.Errorf("with the policy\n%s\nOwner returned %v", policy, err)
		}
	}
}
