// Package arcce runs a real NorduGrid ARC Compute Element (CE) on a testbed host. The CE runs its jobs on
// that host as alice, in the queue "fork". It accepts the certificate of [gatekeeper.User], and the tokens
// of its own issuer.
package arcce

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	_ "embed"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// Name is the host name of the CE.
const Name = "ce.test"

const issuer = "https://" + Name + ":9443"

//go:embed configure.sh
var configureScript string

// A CE is a running Compute Element.
type CE struct {
	*testbed.Host
	CA *gatekeeper.CA
}

// Each runs test in parallel for ARC 6 and ARC 7, each in a new grid. It skips t unless ZORILLA_LONG is set.
func Each(t *testing.T, test func(*testing.T, *testbed.Grid, *CE)) {
	long.Require(t)
	t.Parallel()
	for name, release := range map[string]string{"6": "bookworm", "7": "trixie"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := testbed.Clusters(t)
			test(t, g, Start(t, g, release))
		})
	}
}

// Start adds a CE to a grid. The Debian release "bookworm" has ARC 6, and "trixie" has ARC 7.
func Start(t testing.TB, g *testbed.Grid, release string) *CE {
	t.Helper()
	root := testbed.Root{Release: release, Packages: []string{"nordugrid-arc-arex"}}
	ce := &CE{Host: g.Boot(t, testbed.Server{Name: "ce", Root: root})[0], CA: gatekeeper.NewCA(t, "testbed")}
	host := ce.CA.Issue(t, Name, func(c *x509.Certificate) {
		c.DNSNames = []string{Name}
		c.IPAddresses = []net.IP{net.ParseIP(ce.Addr)} // for clients that cannot resolve the name
	})
	ce.CA.InstallHost(t, ce.Host, host)
	ce.serveIssuer(t, host)
	ce.Run(t, configureScript, Name, gatekeeper.User, issuer)
	ce.start(t, "arex")
	ce.start(t, "arex-ws")
	ce.awaitQueue(t)
	ce.Baseline(t)
	return ce
}

func (ce *CE) start(t testing.TB, daemon string) {
	t.Helper()
	ce.Run(t, `/usr/share/arc/arc-$1-start </dev/null >/var/log/$1.out 2>&1 || { cat /var/log/$1.out; exit 1; }`, daemon)
}

// awaitQueue waits until the API lists the queue. ARC 6 lists it only to a known user.
func (ce *CE) awaitQueue(t testing.TB) {
	t.Helper()
	user := ce.CA.Issue(t, gatekeeper.User)
	if err := ce.WriteFile("/root/user.pem", append(user.CertPEM(), user.KeyPEM()...), 0o600); err != nil {
		t.Fatal(err)
	}
	ce.Await(t, 5*time.Minute, `curl -fk --cert /root/user.pem https://localhost/arex/rest/1.0/info | grep -q fork`)
}

// RestartAPI kills the daemon that serves the REST API, calls meanwhile, and starts the daemon again.
func (ce *CE) RestartAPI(t testing.TB, meanwhile func()) {
	t.Helper()
	ce.Run(t, `file=$(/usr/share/arc/arc-arex-ws-start --getpidfile); kill -KILL $(cat $file); rm $file`)
	ce.Await(t, time.Minute, `! curl -k https://localhost/arex/rest`)
	meanwhile()
	ce.start(t, "arex-ws")
	ce.awaitQueue(t)
}

// LimitJobsPerUser restarts the daemon that runs jobs, with a limit on the active jobs of each user.
func (ce *CE) LimitJobsPerUser(t testing.TB, n int) {
	t.Helper()
	ce.Run(t, `sed -i "/^wakeupperiod/a maxjobs = -1 -1 $1 -1 -1" /etc/arc.conf
file=$(/usr/share/arc/arc-arex-start --getpidfile); kill -KILL $(cat $file); rm $file`, strconv.Itoa(n))
	ce.start(t, "arex")
	ce.Baseline(t)
}

// SignalManager sends a signal such as STOP to the daemon that starts and kills jobs. The API is not affected.
func (ce *CE) SignalManager(t testing.TB, signal string) {
	t.Helper()
	ce.Run(t, `kill -$1 $(cat $(/usr/share/arc/arc-arex-start --getpidfile))`, signal)
}

// Jobs lists the status files and the session directories of the CE's jobs.
func (ce *CE) Jobs(t testing.TB) []string {
	t.Helper()
	// Errors of find are ignored, because files may be deleted during the search.
	// The CE creates sessiondir when it accepts its first job.
	return strings.Fields(ce.Run(t, `cd /var/spool/arc; find jobstatus -name '*.status' || true; [ ! -e sessiondir ] || ls sessiondir`))
}

var encode = base64.RawURLEncoding.EncodeToString

// serveIssuer publishes the public key of the CA as the key of an OpenID issuer.
func (ce *CE) serveIssuer(t testing.TB, host gatekeeper.Identity) {
	t.Helper()
	var listener net.Listener
	err := ce.InNetwork(func() (err error) {
		listener, err = net.Listen("tcp", ":9443")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	modulus := ce.CA.Key.Public().(*rsa.PublicKey).N.Bytes()
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, issuer, issuer+"/keys")
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"RSA","use":"sig","alg":"RS256","kid":"test","e":"AQAB","n":%q}]}`, encode(modulus))
	})
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{host.Cert.Raw}, PrivateKey: host.Key}}}
	server := &http.Server{Handler: mux}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(tls.NewListener(listener, config)) })
	t.Cleanup(func() {
		server.Close()
		wg.Wait()
	})
}

// Token returns a token that the CE accepts until the given time.
func (ce *CE) Token(t testing.TB, expires time.Time) string {
	t.Helper()
	const claims = `{"iss":%q,"sub":"alice","aud":"https://%s","scope":"compute.create compute.read compute.cancel compute.modify","nbf":1,"exp":%d}`
	text := encode([]byte(`{"alg":"RS256","typ":"JWT","kid":"test"}`)) + "." + encode(fmt.Appendf(nil, claims, issuer, Name, expires.Unix()))
	digest := sha256.Sum256([]byte(text))
	signature, err := ce.CA.Key.Sign(rand.Reader, digest[:], crypto.SHA256)
	if err != nil {
		t.Fatal(err)
	}
	return text + "." + encode(signature)
}

// WriteCredentials writes the files token, proxy, expired-token and expired-proxy to dir. It also installs the
// authority and the user's certificate in dir/.globus.
func (ce *CE) WriteCredentials(t testing.TB, dir string) {
	t.Helper()
	user := ce.CA.Issue(t, gatekeeper.User)
	ce.CA.Install(t, dir, user)
	owner := gsi.Credential{Chain: []*x509.Certificate{user.Cert}, Key: user.Key}
	for prefix, end := range map[string]time.Time{"": time.Now().Add(2 * time.Hour), "expired-": time.Now().Add(-time.Hour)} {
		signed, err := owner.Proxy(user.Key, end.Add(-12*time.Hour), end)
		if err != nil {
			t.Fatal(err)
		}
		proxy := gatekeeper.Identity{Cert: signed.Chain[0], Key: signed.Key}
		for name, data := range map[string][]byte{
			"token": []byte(ce.Token(t, end)),
			"proxy": slices.Concat(proxy.CertPEM(), proxy.KeyPEM(), user.CertPEM()),
		} {
			if err := os.WriteFile(filepath.Join(dir, prefix+name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}
