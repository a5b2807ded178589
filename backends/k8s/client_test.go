package k8s_test

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// The tests in this file compare this client with Kubernetes' own. They cite files of k8s.io/client-go.

// editCluster replaces a text in the kubeconfig that [api.backend] has written to dir.
func editCluster(t *testing.T, dir, old, replacement string) {
	text, err := os.ReadFile(filepath.Join(dir, "second"))
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("the kubeconfig lacks %q: %v", old, err)
	}
	write(t, dir, "second", strings.Replace(string(text), old, replacement, 1))
}

func TestKubeconfigLikeKubectl(t *testing.T) {
	a := newAPI(t)
	for name, test := range map[string]struct {
		user, old, replacement string
		valid                  bool
	}{
		// DefaultServerURL in rest/url_utils.go
		"server without a scheme": {"{token: valid}", "https://", "", true},
		// NewBearerAuthWithRefreshRoundTripper in transport/round_trippers.go
		"token beside a missing file": {"{token: valid, tokenFile: missing}", "", "", true},
		// TLSConfigFor in transport/transport.go
		"authority that would not be checked": {"{token: valid}", "{server:", "{insecure-skip-tls-verify: true, server:", false},
		// tools/clientcmd/api/v1/conversion.go
		"name twice in one file": {"{token: valid}", "clusters: [", "clusters: [{name: c}, ", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			b := a.backend(t, dir, test.user)
			editCluster(t, dir, test.old, test.replacement)
			if test.valid {
				openWith(t, b)
			} else {
				gattest.Refused(t, b, target("test"), gat.Permanent)
			}
		})
	}
}

// A plugin gets its extension of the cluster: getUserIdentificationPartialConfig in tools/clientcmd/client_config.go.
func TestPluginGetsClusterConfig(t *testing.T) {
	skip.UnlessUnix(t, "the plugin is a shell script")
	dir := t.TempDir()
	script := write(t, dir, "plugin", `printf %s "$KUBERNETES_EXEC_INFO" >"$0.info"; echo '{"status": {"token": "valid"}}'`)
	b := newAPI(t).backend(t, dir, fmt.Sprintf("{exec: {command: sh, args: [%q], provideClusterInfo: true}}", script))
	editCluster(t, dir, "{server:", "{extensions: [{name: other, extension: 1}, {name: client.authentication.k8s.io/exec, extension: {audience: lab}}], server:")
	openWith(t, b)

	var info struct {
		Spec struct {
			Cluster struct{ Config struct{ Audience string } }
		}
	}
	text, _ := os.ReadFile(script + ".info")
	if err := json.Unmarshal(text, &info); err != nil || info.Spec.Cluster.Config.Audience != "lab" {
		t.Errorf("the plugin got %s, %v; want the audience lab", text, err)
	}
}

// A new certificate needs new connections: refreshCredsLocked in plugin/pkg/client/auth/exec/exec.go.
func TestRenewedCertificate(t *testing.T) {
	skip.UnlessUnix(t, "the plugin is cat")
	var serial atomic.Int64 // of the last request's certificate
	a := &api{server: httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serial.Store(r.TLS.PeerCertificates[0].SerialNumber.Int64())
		fmt.Fprint(w, `{"status":{"allowed":true}}`)
	}))}
	a.server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	a.server.StartTLS()
	t.Cleanup(a.server.Close)

	dir := t.TempDir()
	issue := func(serial int64) string {
		public, private, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
		certificate, _ := x509.CreateCertificate(nil, template, template, public, private)
		key, _ := x509.MarshalPKCS8PrivateKey(private)
		return write(t, dir, "credential", fmt.Sprintf(`{"status": {"clientCertificateData": %q, "clientKeyData": %q, "expirationTimestamp": %q}}`,
			pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
			pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), time.Now().Format(time.RFC3339)))
	}
	l := openWith(t, a.backend(t, dir, fmt.Sprintf("{exec: {command: cat, args: [%q]}}", issue(1))))
	issue(2)
	if _, err := l.Status(t.Context(), id); err != nil || serial.Load() != 2 {
		t.Errorf("the server saw certificate %d, %v; want 2", serial.Load(), err)
	}
}

// The rules are those of the parameters limit and continue in the API's reference (ListOptions).
func TestPaging(t *testing.T) {
	const wanted = `{"metadata":{"name":"` + id + `"}}`
	others := strings.Repeat(`{"metadata":{"name":"other"}},`, 300)
	page := func(next any, items string) string {
		return fmt.Sprintf(`{"metadata":{"continue":"%v"},"items":[%s]}`, next, items)
	}

	// Each function returns the reply to a request with a token, or "" for status 410.
	for name, test := range map[string]struct {
		reply func(request int64, token string) string
		found bool
	}{
		"the server ignores the limit": {func(int64, string) string { return page("", others+wanted) }, true},
		"pages are empty": {func(_ int64, token string) string {
			if n, _ := strconv.Atoi(token); n < 100 {
				return page(n+1, "")
			}
			return page("", wanted)
		}, true},
		"the token expires": {func(request int64, token string) string {
			switch {
			case token == "":
				return page(request, "")
			case token == "1":
				return ""
			}
			return page("", wanted)
		}, true},
		"the list never ends": {func(int64, string) string { return page("more", others+wanted) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			a := &api{token: "valid"}
			a.server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if path.Base(r.URL.Path) != "jobs" {
					a.ServeHTTP(w, r)
					return
				}
				reply := test.reply(requests.Add(1), r.URL.Query().Get("continue"))
				if reply == "" {
					w.WriteHeader(http.StatusGone)
				}
				fmt.Fprint(w, reply)
			}))
			t.Cleanup(a.server.Close)

			all, err := a.open(t).Status(t.Context(), id)
			if found := err == nil && all[0].State == gat.Queued; found != test.found {
				t.Errorf("got %+v and error %v, want found = %v", all, err, test.found)
			}
		})
	}
}
