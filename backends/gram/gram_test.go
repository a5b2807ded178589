package gram_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"

	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/gat"
)

func (s *site) path(name string) string { return filepath.Join(s.Home, ".globus", name) }

func (s *site) write(name string, data []byte) { s.check(os.WriteFile(s.path(name), data, 0o600)) }

// Invalid credentials are rejected before any connection is made.
func TestInvalidCredentialsAreRejected(t *testing.T) {
	issue := func(change func(*x509.Certificate)) func(*site) {
		return func(s *site) { s.write("usercert.pem", s.ca.Issue(s, "Alice", change).CertPEM()) }
	}
	for name, corrupt := range map[string]func(*site){
		"expired certificate":             issue(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }),
		"certificate not yet valid":       issue(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(2 * time.Hour) }),
		"name outside the signing policy": issue(func(c *x509.Certificate) { c.Subject.Organization = []string{"Other"} }),
		"missing certificate":             func(s *site) { os.Remove(s.path("usercert.pem")) },
		"missing key":                     func(s *site) { os.Remove(s.path("userkey.pem")) },
		"empty CA directory":              func(s *site) { s.env["X509_CERT_DIR"] = s.Home },
		"invalid certificate file":        func(s *site) { s.write("usercert.pem", []byte("hello")) },
		"invalid key file":                func(s *site) { s.write("userkey.pem", s.user.CertPEM()) },
		"key of another certificate":      func(s *site) { s.write("userkey.pem", s.ca.KeyPEM()) },
		"unknown authority":               func(s *site) { s.write("usercert.pem", gatekeeper.NewCA(s, "other").Issue(s, "Alice").CertPEM()) },
		"missing signing policy":          func(s *site) { os.Remove(s.path("certificates/" + s.ca.Hash() + ".signing_policy")) },
		"expired proxy":                   func(s *site) { s.useProxy(-time.Minute) },
		"key readable by others": func(s *site) {
			if runtime.GOOS == "windows" {
				s.Skip("Windows has no file modes")
			}
			os.Chmod(s.path("userkey.pem"), 0o640)
		},
		"revoked certificate": func(s *site) {
			list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1),
				RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: s.user.Cert.SerialNumber, RevocationTime: time.Now()}}}, s.ca.Cert, s.ca.Key)
			s.check(err)
			s.write("certificates/"+s.ca.Hash()+".r0", list)
		},
		"limited proxy": func(s *site) {
			request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, s.user.Key)
			s.check(err)
			proxy, err := (&gsi.Credential{Chain: []*x509.Certificate{s.user.Cert}, Key: s.user.Key}).Delegate(request, time.Now())
			s.check(err)
			s.write("proxy", slices.Concat(gatekeeper.Identity{Cert: proxy}.CertPEM(), s.user.KeyPEM(), s.user.CertPEM()))
			s.env["X509_USER_PROXY"] = s.path("proxy")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "grid", "fork")
			s.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
			corrupt(s)
			checkMessage(t, "", s.refused(gat.Denied))
		})
	}
}

func TestPassphrase(t *testing.T) {
	for name, lock := range map[string]func(*rsa.PrivateKey) (*pem.Block, error){
		"PKCS 8": func(key *rsa.PrivateKey) (*pem.Block, error) {
			der, err := pkcs8.MarshalPrivateKey(key, []byte("sesame"), nil)
			return &pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: der}, err
		},
		"traditional": func(key *rsa.PrivateKey) (*pem.Block, error) {
			return x509.EncryptPEMBlock(rand.Reader, "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key), []byte("sesame"), x509.PEMCipher3DES) //nolint:staticcheck // users have such keys
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := answering(t, "")
			clear(s.env)
			block, err := lock(s.user.Key.(*rsa.PrivateKey))
			s.check(err)
			s.write("userkey.pem", pem.EncodeToMemory(block))
			checkMessage(t, "no terminal", s.refused(gat.Denied))

			answers := []string{"a", "", "c", "d", "sesame"}
			s.Ask = func(_ context.Context, _, question string, secret bool) (answer string, _ error) {
				if !secret || len(answers) == 0 {
					t.Fatalf("unexpected prompt %q (secret: %v, answers left: %d)", question, secret, len(answers))
				}
				answer = answers[0]
				answers = answers[1:]
				return answer, nil
			}
			s.refused(gat.Denied, s.path("userkey.pem"))
			if len(answers) != 2 {
				t.Fatalf("the login failed with the answers %q unused, want it to fail after three attempts", answers)
			}
			s.open()
			s.open() // must not prompt again
		})
	}
}

func TestRender(t *testing.T) {
	for i, c := range []struct {
		url       string
		want      gat.Resources
		substring string // a substring of the request; empty if the job is invalid
	}{
		{"gram://h", gat.Resources{}, "h:2119/jobmanager &"},
		{"gram://h", gat.Resources{Cores: 4, Memory: 1 << 30, Walltime: 61 * time.Second}, `(count="4")(max_memory="1024")(max_wall_time="2")`},
		{"gram://h", gat.Resources{Queue: `a")(count="9`, Account: "$(HOME)"}, `(queue="a"")(count=""9")(project="$(HOME)")`},
		{"gram://h/jobmanager-sge", gat.Resources{Cores: 4, Memory: 1 << 30}, `"smp"))(job_type="multiple")(host_count="1")(count="4")(max_memory="256")`},
		{"gram://h?pe=node", gat.Resources{Cores: 2}, `("SGE_PE" "node")`},
		{"gram://h", gat.Resources{Native: []string{"email_address=a@b"}}, `(email_address="a@b")`},
		{"gram://h", gat.Resources{Native: []string{"--qos=low"}}, ""},
		{"gram://h", gat.Resources{Native: []string{"TwoPhase=0"}}, ""},
		{"gram://h", gat.Resources{GPUs: 1}, ""},
		{"gram://h", gat.Resources{Exclusive: true}, ""},
		{"gram://h", gat.Resources{Shape: gat.Multi}, ""},
		{"gram://me@h", gat.Resources{}, ""},
		{"gram://h:99999", gat.Resources{}, ""},
		{"gram://h/a%0d%0ab", gat.Resources{}, ""},
		{"gram://h?queue=a", gat.Resources{}, ""},
	} {
		u, _ := url.Parse(c.url)
		r, err := gat.Render(gram.New(), u, gat.JobSpec{Argv: []string{"/bin/true"}, Resources: c.want})
		if c.substring == "" {
			checkMessage(t, fmt.Sprintf("%02d %s", i, c.url), err)
			continue
		}
		got := strings.Join(r.Submit, " ")
		if err != nil || !strings.Contains(got, c.substring) {
			t.Errorf("%s, %+v: got %s, %v; want a request that contains %s", c.url, c.want, got, err, c.substring)
		}
	}
}

func TestJobTooLarge(t *testing.T) {
	s := answering(t, "")
	_, err := s.open().Submit(t.Context(), script(strings.Repeat("x", 60000)))
	s.wantError(err, "64000")
}

func TestEveryCodeHasDescription(t *testing.T) {
	for code := gram.Code(1); code <= 167; code++ {
		if !code.Known() {
			t.Errorf("code %d has no description", int(code))
		}
	}
}
