package gram_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// A site is a gatekeeper and a user who may submit jobs to it.
type site struct {
	testing.TB
	gat.Target
	ca      *gatekeeper.CA
	user    gatekeeper.Identity
	env     map[string]string
	ahead   time.Duration // how far the user's clock is ahead of the real time
	backend *gram.Backend

	grid *testbed.Grid // nil if the gatekeeper is a fake
	host *testbed.Host
}

func newSite(t testing.TB, host, service string) *site {
	s := &site{TB: t, ca: gatekeeper.NewCA(t, "testbed"), env: make(map[string]string)}
	s.Target = gat.Target{Site: "grid", URL: &url.URL{Scheme: "gram", Host: host, Path: "/jobmanager-" + service}, Home: t.TempDir()}
	s.user = s.ca.Issue(t, gatekeeper.User)
	s.ca.Install(t, s.Home, s.user)
	s.backend = gram.NewWith(s.env, func() time.Time { return time.Now().Add(s.ahead) }, 2*time.Minute)
	return s
}

const fork testbed.System = "fork"

// realSite starts a real gatekeeper. Unless system is fork, the gatekeeper submits to a cluster with one
// node.
func realSite(t testing.TB, system testbed.System) *site {
	var grid *testbed.Grid
	var host *testbed.Host
	if system == fork {
		grid = gatekeeper.Grid(t)
		host = grid.Plain
	} else {
		grid = gatekeeper.Grid(t, testbed.Spec{Name: "aster", System: system, Nodes: 1, Shared: "/home"})
		host = grid.Clusters[0].Head
	}
	s := newSite(t, host.Name, string(system))
	s.grid = grid
	s.host = host
	s.Dial = grid.Dial
	gatekeeper.Start(t, host, s.ca)
	return s
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) open() gat.Login {
	s.Helper()
	l, err := s.backend.Open(s.Context(), s.Target)
	s.check(err)
	s.Cleanup(func() { l.Close() })
	return l
}

// refused checks that a login fails with an error of the class that contains all the substrings.
func (s *site) refused(class gat.Class, substrings ...string) error {
	s.Helper()
	return gattest.Refused(s, s.backend, s.Target, class, substrings...)
}

func (s *site) wantIs(err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Errorf("got error %v, want %v", err, want)
	}
}

var timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d UTC`)

// checkMessage compares the cause and the hint of err with the golden file. Times become $TIME.
func checkMessage(t testing.TB, label string, err error) {
	t.Helper()
	text := fmt.Sprint(err)
	if e, ok := errors.AsType[*gat.Error](err); ok {
		text = hint.Add(e.Err.Error(), e.Hint)
	}
	golden.Check(t, label, timestamp.ReplaceAllLiteralString(text, "$TIME"))
}

func (s *site) wantError(err error, substrings ...string) {
	s.Helper()
	s.Log(err)
	for _, text := range substrings {
		if err == nil || !strings.Contains(err.Error(), text) {
			s.Errorf("got error %v, want one that contains %q", err, text)
		}
	}
}

// sh runs a script on the gatekeeper's host, as root.
func (s *site) sh(script string) string {
	s.Helper()
	out, err := s.host.Exec(s.Context(), "sh", "-c", script)
	s.check(err)
	return strings.TrimSpace(string(out))
}

// script returns a job that runs a shell script. [site.output] returns the job's output.
func script(text string) gat.JobSpec {
	return gat.JobSpec{Argv: []string{"/bin/sh", "-c", text}, Stderr: "/home/alice/out"}
}

// output waits until a job has written output, and returns it.
func (s *site) output() (text string) {
	s.Helper()
	s.eventually("a job has written output", func() bool {
		text = s.sh("cat /home/alice/out; true")
		return text != ""
	})
	return text
}

func (s *site) submit(l gat.Jobs, spec gat.JobSpec) gat.JobID {
	s.Helper()
	ids, err := l.Submit(s.Context(), spec)
	s.check(err)
	if len(ids) != max(1, spec.Count) {
		s.Fatalf("Submit returned the wrong number of jobs: %q", ids)
	}
	return ids[0]
}

func (s *site) await(l gat.Jobs, id gat.JobID, want gat.State) {
	s.Helper()
	s.eventually("the job is "+want.String(), func() bool {
		all, err := l.Status(s.Context(), id)
		s.check(err)
		if got := all[0].State; got != want && (got.Final() || got == gat.Unknown) {
			s.Fatalf("the job is %+v, want %v", all[0], want)
		}
		return all[0].State == want
	})
}

func (s *site) eventually(what string, holds func() bool) {
	s.Helper()
	late := load.After(90 * time.Second)
	for !holds() {
		select {
		case <-time.After(500 * time.Millisecond):
		case <-late:
			s.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (s *site) awaitNoJobs() {
	s.Helper()
	s.eventually("the site has removed all jobs", func() bool { return len(gatekeeper.Jobs(s, s.host)) == 0 })
}

// useProxy writes a proxy certificate that expires after left, and sets X509_USER_PROXY to its path.
func (s *site) useProxy(left time.Duration) {
	own := gsi.Credential{Chain: []*x509.Certificate{s.user.Cert}, Key: s.user.Key}
	c, err := own.Proxy(s.user.Key, time.Now().Add(s.ahead-time.Hour), time.Now().Add(s.ahead+left))
	s.check(err)
	proxy := gatekeeper.Identity{Cert: c.Chain[0], Key: c.Key}
	path := filepath.Join(s.Home, "proxy")
	s.check(os.WriteFile(path, slices.Concat(proxy.CertPEM(), proxy.KeyPEM(), s.user.CertPEM()), 0o600))
	s.env["X509_USER_PROXY"] = path
}

// wrapConnections applies wrap to every connection of later logins.
func (s *site) wrapConnections(wrap func(net.Conn) net.Conn) {
	dial := s.Dial
	s.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return wrap(conn), nil
	}
}

// countConnections returns a pointer to the highest number of connections that were open at the same time.
func (s *site) countConnections() (most *int) {
	var mu sync.Mutex
	open := 0
	most = new(int)
	add := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		open += n
		*most = max(*most, open)
	}
	s.wrapConnections(func(c net.Conn) net.Conn {
		add(1)
		return counted{c, sync.OnceFunc(func() { add(-1) })}
	})
	return most
}

type counted struct {
	net.Conn
	closed func()
}

func (c counted) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
