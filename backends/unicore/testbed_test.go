package unicore_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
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
		if c.accepted && err != nil || !c.accepted && gat.ClassOf(err) != gat.Denied {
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
	s.Host.Await(t, gattest.Timeout, `test -z "$(ls /var/lib/unicore/jobs)"`)
	if jobs := s.Jobs(t); len(jobs) > 0 {
		t.Errorf("the server still has the jobs %q", jobs)
	}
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
