package gram_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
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
	"github.com/zorilla-grid/zorilla/backends/gram/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/gat"
)

func (s *site) path(name string) string { return filepath.Join(s.Home, ".globus", name) }

func (s *site) write(name string, data []byte) { s.check(os.WriteFile(s.path(name), data, 0o600)) }

// Bad credentials are refused before any connection is made.
func TestBadCredentials(t *testing.T) {
	issue := func(change func(*x509.Certificate)) func(*site) {
		return func(s *site) { s.write("usercert.pem", s.ca.Issue(s, "Alice", change).CertPEM()) }
	}
	for says, spoil := range map[string]func(*site){
		"usercert.pem expired":   issue(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }),
		"this machine's clock":   issue(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(2 * time.Hour) }),
		"does not let":           issue(func(c *x509.Certificate) { c.Subject.Organization = []string{"Other"} }),
		"read your certificate":  func(s *site) { os.Remove(s.path("usercert.pem")) },
		"read your key":          func(s *site) { os.Remove(s.path("userkey.pem")) },
		"no trusted authorities": func(s *site) { s.env["X509_CERT_DIR"] = s.Home },
		"holds no certificate":   func(s *site) { s.write("usercert.pem", []byte("hello")) },
		"holds no key":           func(s *site) { s.write("userkey.pem", s.user.CertPEM()) },
		"does not fit":           func(s *site) { s.write("userkey.pem", s.ca.KeyPEM()) },
		"is not trusted":         func(s *site) { s.write("usercert.pem", gatekeeper.NewCA(s, "other").Issue(s, "Alice").CertPEM()) },
		"no signing policy":      func(s *site) { os.Remove(s.path("certificates/" + s.ca.Hash() + ".signing_policy")) },
		"proxy expired":          func(s *site) { s.useProxy(-time.Minute) },
		"chmod 600": func(s *site) {
			if runtime.GOOS == "windows" {
				s.Skip("files have no modes")
			}
			os.Chmod(s.path("userkey.pem"), 0o640)
		},
		"is revoked": func(s *site) {
			list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1),
				RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: s.user.Cert.SerialNumber, RevocationTime: time.Now()}}}, s.ca.Cert, s.ca.Key)
			s.check(err)
			s.write("certificates/"+s.ca.Hash()+".r0", list)
		},
		"is limited": func(s *site) {
			request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, s.user.Key)
			s.check(err)
			proxy, err := (&gsi.Credential{Chain: []*x509.Certificate{s.user.Cert}, Key: s.user.Key}).Delegate(request, time.Now())
			s.check(err)
			s.write("proxy", slices.Concat(gatekeeper.Identity{Cert: proxy}.CertPEM(), s.user.KeyPEM(), s.user.CertPEM()))
			s.env["X509_USER_PROXY"] = s.path("proxy")
		},
	} {
		t.Run(says, func(t *testing.T) {
			s := newSite(t, "grid", "fork")
			s.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
			spoil(s)
			s.refused(gat.Denied, says)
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
			s.refused(gat.Denied, "nobody can be asked")

			answers := []string{"a", "", "c", "d", "sesame"}
			s.Ask = func(_ context.Context, _, question string, secret bool) (answer string, _ error) {
				if !secret || len(answers) == 0 {
					t.Fatalf("asked %q, secret %v, with %d answers left", question, secret, len(answers))
				}
				answer, answers = answers[0], answers[1:]
				return answer, nil
			}
			s.refused(gat.Denied, "does not open")
			s.open()
			s.open() // asks no more
		})
	}
}

func TestRender(t *testing.T) {
	for _, c := range []struct {
		url  string
		want gat.Resources
		says string // in the request or the error
	}{
		{"gram://h", gat.Resources{}, "h:2119/jobmanager &"},
		{"gram://h", gat.Resources{Cores: 4, Memory: 1 << 30, Walltime: 61 * time.Second}, `(count="4")(max_memory="1024")(max_wall_time="2")`},
		{"gram://h", gat.Resources{Queue: `a")(count="9`, Account: "$(HOME)"}, `(queue="a"")(count=""9")(project="$(HOME)")`},
		{"gram://h/jobmanager-sge", gat.Resources{Cores: 4, Memory: 1 << 30}, `"smp"))(job_type="multiple")(host_count="1")(count="4")(max_memory="256")`},
		{"gram://h?pe=node", gat.Resources{Cores: 2}, `("SGE_PE" "node")`},
		{"gram://h", gat.Resources{Native: []string{"email_address=a@b"}}, `(email_address="a@b")`},
		{"gram://h", gat.Resources{Native: []string{"--qos=low"}}, "NAME=VALUE"},
		{"gram://h", gat.Resources{Native: []string{"TwoPhase=0"}}, "already"},
		{"gram://h", gat.Resources{GPUs: 1}, "cannot ask for GPUs"},
		{"gram://h", gat.Resources{Exclusive: true}, "cannot ask"},
		{"gram://h", gat.Resources{Shape: gat.Multi}, "one node"},
		{"gram://me@h", gat.Resources{}, "remove the user"},
		{"gram://h:99999", gat.Resources{}, "write gram://"},
		{"gram://h/a%0d%0ab", gat.Resources{}, "write gram://"},
		{"gram://h?queue=a", gat.Resources{}, "only option"},
	} {
		u, _ := url.Parse(c.url)
		r, err := gram.New().Render(u, gat.JobSpec{Argv: []string{"/bin/true"}, Resources: c.want})
		got := strings.Join(r.Submit, " ")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.says) {
			t.Errorf("%s, %+v: got %s, want %s", c.url, c.want, got, c.says)
		}
	}
}

func TestJobTooLarge(t *testing.T) {
	s := answering(t, "")
	_, err := s.open().Submit(t.Context(), script(strings.Repeat("x", 60000)))
	s.wantError(err, "GRAM takes 64000")
}

func TestCodesHaveMeanings(t *testing.T) {
	for code := gram.Code(1); code <= 167; code++ {
		if strings.Contains(code.Error(), "meaning is not known") {
			t.Error(code)
		}
	}
}
