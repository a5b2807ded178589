package unicore_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/backends/unicore"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// A realSite is a real server and the network that leads to it.
type realSite struct {
	*unicorex.Server
	dial gat.DialFunc
}

// login logs in with the given options; see [unicorex.Server.URL]. Every prompt gets the given answer.
func (s realSite) login(t testing.TB, answer string, options ...string) (gat.Login, error) {
	ask := func(context.Context, string, string, bool) (string, error) { return answer, nil }
	return unicore.New().Open(t.Context(), gat.Target{URL: s.URL(options...), Dial: s.dial, Ask: ask})
}

func (s realSite) open(t testing.TB) gat.Login {
	t.Helper()
	l, err := s.login(t, unicorex.Password)
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func TestRealServer(t *testing.T) {
	unicorex.Require(t)
	farm := testbed.SSH(t)
	s := realSite{unicorex.Start(t, farm.Plain), farm.Dial}
	t.Run("credentials", s.testCredentials)
	t.Run("rejected jobs", s.testRejectedJobs)
	t.Run("anonymous", s.testAnonymous)
	t.Run("token expires", s.testTokenExpires)
	t.Run("lost responses", s.testLostResponses)
	t.Run("full disk", s.testFullDisk)
	t.Run("script is private", s.testScriptIsPrivate)
	t.Run("conformance", s.testConformance)
}

func (s realSite) testCredentials(t *testing.T) {
	token := s.Token(t)
	check(t, os.WriteFile(filepath.Join(s.Files, "token"), []byte(token), 0o600))
	check(t, os.WriteFile(filepath.Join(s.Files, "forged"), []byte(token[:strings.LastIndex(token, ".")]+".AAAA"), 0o600))
	for _, c := range []struct {
		options, answer string
		accepted        bool
	}{
		{"", unicorex.Password, true},
		{"password_file=password", "", true},
		{"token_file=token", "", true},
		{"ssh_key=rsa", "", true},
		{"ssh_key=ecdsa", "", true},
		{"ssh_key=ed25519", "", true},
		{"ssh_key=ed25519.locked", unicorex.Passphrase, true},
		{"cert=alice.pem key=alice.key", "", true},
		{"cert=alice.pem key=alice.locked", unicorex.Passphrase, true},
		{"", "wrong", false},
		{"token_file=forged", "", false},
		{"ssh_key=alice.key", "", false},
		{"ssh_key=ed25519.locked", "wrong", false},
		{"cert=mallory.pem key=alice.key", "", false},
	} {
		l, err := s.login(t, c.answer, strings.Fields(c.options)...)
		if err == nil {
			l.Close()
		}
		if (c.accepted && err != nil) || (!c.accepted && gat.ClassOf(err) != gat.Denied) {
			t.Errorf("options %q and answer %q: error %v, want accepted = %v", c.options, c.answer, err, c.accepted)
		}
	}
}

func (s realSite) testRejectedJobs(t *testing.T) {
	l := s.open(t)
	for want, resources := range map[string]gat.Resources{"batch": {Queue: "none"}, "CPUsPerNode=99": {Cores: 99}} {
		ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: resources})
		if len(ids) > 0 || gat.ClassOf(err) != gat.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("submit with %+v = %q, %v; want an error of class Invalid with %q", resources, ids, err, want)
		}
	}
	s.wantNoJobs(t)
}

func (s realSite) wantNoJobs(t *testing.T) {
	t.Helper()
	s.Host.Await(t, gattest.Timeout, `test -z "$(ls /var/lib/unicore/jobs)"`)
	if jobs := s.Jobs(t); len(jobs) > 0 {
		t.Errorf("the server still has the jobs %q", jobs)
	}
}

// behind returns a target that reaches the server through a proxy. The function handle receives each request, and a
// handler that forwards it.
func (s realSite) behind(t *testing.T, handle func(w http.ResponseWriter, r *http.Request, server http.Handler)) gat.Target {
	ca, err := os.ReadFile(filepath.Join(s.Files, "ca.pem"))
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	server := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.URL().Host})
	server.Transport = &http.Transport{DialContext: s.dial, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Host = s.URL().Host
		handle(w, r, server)
	}))
	t.Cleanup(proxy.Close)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
	check(t, os.WriteFile(filepath.Join(s.Files, "proxy.pem"), certificate, 0o600))
	u := s.URL()
	u.Host = proxy.Listener.Addr().String()
	u.RawQuery = "ca=~/proxy.pem&password_file=~/password"
	return gat.Target{URL: u, Home: s.Files}
}

// The server answers a request without a credential with status 200.
func (s realSite) testAnonymous(t *testing.T) {
	_, err := unicore.New().Open(t.Context(), s.behind(t, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		r.Header.Del("Authorization")
		server.ServeHTTP(w, r)
	}))
	if gat.ClassOf(err) != gat.Denied || !strings.Contains(err.Error(), `"anonymous"`) {
		t.Errorf("error %v, want class Denied and the role anonymous", err)
	}
}

// An open login fails while its token is expired, and works again with a new one.
func (s realSite) testTokenExpires(t *testing.T) {
	file := filepath.Join(s.Files, "token")
	check(t, os.WriteFile(file, []byte(s.Token(t)), 0o600))
	l, err := s.login(t, "", "token_file=token")
	check(t, err)
	defer l.Close()
	spec := gat.JobSpec{Argv: []string{"/bin/true"}}

	check(t, os.WriteFile(file, []byte(s.ExpiredToken(t)), 0o600))
	ids, err := l.Submit(t.Context(), spec)
	if len(ids) > 0 || gat.ClassOf(err) != gat.Denied || !strings.Contains(err.Error(), file) {
		t.Errorf("Submit = %q, %v; want an error of class Denied with %s", ids, err, file)
	}

	check(t, os.WriteFile(file, []byte(s.Token(t)), 0o600))
	ids, err = l.Submit(t.Context(), spec)
	check(t, err)
	check(t, l.Cancel(t.Context(), ids...))
	s.wantNoJobs(t)
}

// The server carries out each step of a submission, but the first response to it is lost. The job must run once,
// with its arguments and environment unchanged.
func (s realSite) testLostResponses(t *testing.T) {
	var seen sync.Map
	var lost atomic.Int32
	l, err := unicore.New().Open(t.Context(), s.behind(t, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if _, repeated := seen.LoadOrStore(r.Method+r.URL.Path, true); repeated || r.Method == http.MethodGet {
			server.ServeHTTP(w, r)
			return
		}
		server.ServeHTTP(httptest.NewRecorder(), r)
		lost.Add(1)
		lose(w, r)
	}))
	check(t, err)
	defer l.Close()
	const text = "a  b $(id -u) `id` 'c' \"d\""
	out := filepath.Join(s.Host.TempDir(t), "out")
	ids, err := l.Submit(t.Context(), gat.JobSpec{
		Argv: []string{"/bin/sh", "-c", `echo "$1|$V" >>"$0"; sleep 1000`, out, text},
		Env:  []string{"V=" + text},
	})
	if err != nil || len(ids) != 1 || lost.Load() != 3 {
		t.Fatalf("Submit = %q, %v after %d lost responses; want one job after 3", ids, err, lost.Load())
	}
	s.Host.Await(t, gattest.Timeout, `test -s "$1"`, out)
	if jobs := s.Jobs(t); len(jobs) != 2 {
		t.Errorf("the server has %q, want one job and its directory", jobs)
	}
	check(t, l.Cancel(t.Context(), ids...))
	s.wantNoJobs(t)
	if got, want := s.Host.Run(t, `cat "$1"`, out), text+"|"+text+"\n"; got != want {
		t.Errorf("the job wrote %q, want %q", got, want)
	}
}

func (s realSite) testFullDisk(t *testing.T) {
	s.FillDisk(t)
	ids, err := s.open(t).Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
	if len(ids) > 0 || err == nil || !strings.Contains(err.Error(), "No space left") {
		t.Errorf("Submit = %q, %v; want the server's error for a full disk", ids, err)
	}
	s.wantNoJobs(t)
}

// Another user can read neither the script of a job nor its input, and the job can be found by its name.
func (s realSite) testScriptIsPrivate(t *testing.T) {
	l := s.open(t)
	mark := filepath.Join(s.Host.TempDir(t), "started")
	ids, err := l.Submit(t.Context(), gat.JobSpec{Name: "private", Argv: []string{"/bin/sh", "-c", `touch "$0"; sleep 1000`, mark}, Stdin: []byte("secret")})
	check(t, err)
	s.Host.Await(t, gattest.Timeout, `test -e "$1"`, mark)
	if got := s.Host.Run(t, `cd /var/lib/unicore/jobs/"$1"; stat -c %a .; find . -name job.sh`, string(ids[0])); got != "700\n" {
		t.Errorf("the mode of the job's directory and its scripts are %q, want only 700", got)
	}
	found, err := l.(gat.Finder).Find(t.Context(), "private", noTime)
	if err != nil || len(found) != 1 || found[0].ID != ids[0] {
		t.Errorf("Find = %v, %v; want job %s", found, err, ids[0])
	}
	check(t, l.Cancel(t.Context(), ids...))
}

func (s realSite) testConformance(t *testing.T) {
	gattest.Test(t, gattest.Harness{
		Open:         s.open,
		Dir:          s.Host.TempDir(t),
		Read:         s.Host.ReadFile,
		MissesStrays: true,
		Find:         gattest.Processes,
	})
}
