package plugin_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

const role = "ZORILLA_TEST_SERVE"

func TestMain(m *testing.M) {
	if os.Getenv(role) != "" {
		serve()
		return
	}
	load.Oversubscribe()
	os.Exit(m.Run())
}

// The example plugin in Python passes the conformance suite.
func TestExample(t *testing.T) {
	t.Parallel()
	conformance(t, example(t), true)
}

// If a signal interrupts a write to a full pipe, the example plugin writes the remaining data.
func TestExampleInterrupted(t *testing.T) {
	t.Parallel()
	l, err := plugin.Backend{Scheme: "test", Path: example(t)}.Open(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	const interrupt = `dd bs=1 count=1 >/dev/null 2>&1; kill -STOP $PPID; sleep 0.2; kill -CONT $PPID; wc -c`
	p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"/bin/sh", "-c", interrupt}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.Stdin().Write(make([]byte, 1+200000)); err != nil {
		t.Fatal(err)
	}
	p.Stdin().Close()
	if got, err := io.ReadAll(p.Stdout()); string(got) != "200000\n" {
		t.Errorf("the command counted %q bytes (%v), want 200000", got, err)
	}
}

// example returns the path of the example in Python.
func example(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil || runtime.GOOS != "linux" {
		t.Skip("the example is for Linux and needs python3")
	}
	path, err := filepath.Abs(filepath.Join("..", "..", "examples", "backend", "zorilla-backend-here"))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// A plugin with all optional abilities passes the conformance suite.
func TestConformance(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	conformance(t, script(t, "export "+role+"=1; exec '"+self+"'"), runtime.GOOS != "linux")
}

func conformance(t *testing.T, path string, noSweep bool) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	h := gattest.Harness{
		Open: func(t testing.TB) gat.Login {
			l, err := plugin.Backend{Scheme: "test", Path: path}.Open(t.Context(), target)
			if err != nil {
				t.Fatal(err)
			}
			return l
		},
		Dir:          dir,
		Break:        func(_ testing.TB, l gat.Login) { plugin.Kill(l) },
		MissesStrays: noSweep,
	}
	if runtime.GOOS == "linux" {
		h.Find = gattest.Processes
	}
	gattest.Test(t, h)
}

var target = gat.Target{Site: "lab", URL: &url.URL{Scheme: "test", Host: "host"}}

// script writes a plugin in sh and returns its path.
func script(t *testing.T, text string) string {
	t.Helper()
	skip.UnlessShell(t)
	path := filepath.Join(t.TempDir(), plugin.Prefix+"test")
	if err := gattest.WriteProgram(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

const (
	greet = `echo '{"version": 1}'; read -r q; `
	opens = greet + `echo '{"id": 1}'; read -r q; `
)

// A faulty plugin gives an error that includes its own error output, and never blocks the caller.
func TestFaultyPlugin(t *testing.T) {
	for _, tt := range []struct {
		name, script string
		want         []string // data that the error must contain
		class        gat.Class
		limit        time.Duration // timeout for an answer; 0 means the default
	}{
		{"exits at once", `echo 'no module named grid' >&2; exit 3`, []string{"no module named grid"}, gat.Permanent, 0},
		{"no greeting", `echo 'asking the licence server' >&2; exec sleep 1000`, []string{"1s", "asking the licence server"}, gat.Permanent, time.Second},
		{"greeting is not JSON", `echo 'Welcome to the grid!'; exec cat`, []string{"Welcome to the grid!"}, gat.Permanent, 0},
		{"endless line", `exec tr '\0' x </dev/zero`, []string{"4194304", `"xxxx`}, gat.Permanent, 0},
		{"other version", `echo '{"version": 7}'; exec cat`, nil, gat.Permanent, 0},
		{"refuses", greet + `echo '{"id": 1, "error": {"class": "denied", "text": "no such user", "hint": "ask Ann"}}'; exec cat`, []string{"no such user", "ask Ann"}, gat.Denied, 0},
		{"prompt without a terminal", greet + `echo '{"id": 1, "ask": "password"}'; exec cat`, []string{`"password"`}, gat.Denied, 0},
		{"wrong request ID", greet + `echo '{"id": 2}'; exec cat`, nil, gat.Permanent, 0},
		{"login hangs", greet + `exec sleep 1000`, []string{context.DeadlineExceeded.Error()}, gat.Transient, time.Second},

		{"dies later", opens + `echo 'lost the grid' >&2; kill -9 $$`, []string{"137", "lost the grid"}, gat.Transient, 0},
		{"leaves a child", opens + `sleep 1000 & exit 4`, nil, gat.Transient, 0},
		{"hangs later", opens + `exec sleep 1000`, []string{`"status"`}, gat.Transient, time.Second},
		{"input closed", opens + `exec sleep 1000 <&-`, []string{`"status"`}, gat.Transient, time.Second},
		{"invalid state", opens + `echo '{"id": 2, "jobs": [{"state": "asleep"}]}'; exec cat`, []string{`"asleep"`}, gat.Permanent, 0},
		{"too few states", opens + `echo '{"id": 2, "jobs": []}'; exec cat`, nil, gat.Permanent, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := plugin.Backend{Scheme: "test", Path: script(t, tt.script), Start: tt.limit, Answer: tt.limit}
			ctx := t.Context()
			if tt.name == "login hangs" {
				short, cancel := context.WithTimeout(ctx, tt.limit)
				defer cancel()
				ctx = short
			}
			l, err := b.Open(ctx, target)
			if err == nil {
				defer l.Close()
				_, err = l.Status(t.Context(), "job")
			}
			if err == nil {
				t.Fatal("no error")
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error is\n%v, want it to have\n%s", err, want)
				}
			}
			if tt.limit == 0 { // the other errors depend on timing
				golden.Check(t, "", err)
			}
			if got := gat.ClassOf(err); got != tt.class {
				t.Errorf("class is %v, want %v: %v", got, tt.class, err)
			}
		})
	}
}

// A plugin's background processes are killed when it ends. Only processes with their own session, such as
// jobs, survive.
func TestChildren(t *testing.T) {
	skip.UnlessLinux(t, "the test finds processes in /proc")
	t.Parallel()
	mark := "mark-" + rand.Text()
	for name, end := range map[string]string{"ends": "exit 4", "ends with its input": "exec cat", "is killed": "kill -9 $$", "violates the protocol": "echo; exec sleep 1000"} {
		b := plugin.Backend{Scheme: "test", Path: script(t, greet+`
export MARK=`+mark+`; sleep 1000 & (sleep 1000 >&- 2>&- &); echo '{"id": 1}'; read -r q; `+end)}
		l, err := b.Open(t.Context(), target)
		if err != nil {
			t.Fatal(err)
		}
		until(t, "two children run", func() bool { return len(gattest.Processes(mark)) == 2 })
		if name != "ends with its input" {
			if _, err := l.Status(t.Context(), "job"); err == nil {
				t.Errorf("Status succeeded with a plugin that %s", name)
			}
		}
		l.Close()
		until(t, "a plugin that "+name+" has no remaining children", func() bool { return len(gattest.Processes(mark)) == 0 })
	}
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(gattest.Timeout); !holds(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s (%v)", what, gattest.Timeout)
		}
	}
}

// A plugin's prompts are shown to the user, and the answers are sent to its standard input.
func TestPrompts(t *testing.T) {
	t.Parallel()
	b := plugin.Backend{Scheme: "test", Path: script(t, greet+`echo '{"id": 1, "ask": "code?", "secret": true}'
read -r a
case $a in '{"id":1,"answer":"1234"}') echo '{"id": 1}';; *) echo "$a" >&2; exit 1;; esac
exec cat`)}
	prompted := 0
	to := target
	to.Prompted = func(context.Context) { prompted++ }
	to.Ask = func(_ context.Context, site, question string, secret bool) (string, error) {
		if site != "lab" || question != "code?" || !secret {
			t.Errorf("asked %s, %q, secret %v", site, question, secret)
		}
		return "1234", nil
	}
	l, err := b.Open(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if prompted != 1 {
		t.Errorf("prompted %d times, want once", prompted)
	}
	if _, ok := l.(gat.Runner); ok {
		t.Error("the login is a Runner although the plugin did not announce that ability")
	}
	to.Ask = func(context.Context, string, string, bool) (string, error) { return "", errors.New("nobody there") }
	if _, err := b.Open(t.Context(), to); gat.ClassOf(err) != gat.Denied || !strings.Contains(err.Error(), "nobody there") {
		t.Errorf("without an answer: %v", err)
	}
}

// Find determines the kind of a plugin's sites from the greeting, without logging in.
func TestKind(t *testing.T) {
	for greeting, want := range map[string]gat.Kind{
		`{"version": 1, "can": ["run"]}`:   {},
		`{"version": 1}`:                   {Queue: "mine", NoShell: true},
		`{"version": 1, "can": ["hosts"]}`: {MakesHosts: true},
		`no JSON`:                          {},
	} {
		dir := t.TempDir()
		requests := filepath.Join(dir, "requests")
		if err := os.Rename(script(t, "exec 3>'"+requests+"'; echo '"+greeting+"'; cat >&3"), filepath.Join(dir, plugin.Prefix+"mine")); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
		if b, ok := plugin.Find("mine"); !ok || gat.KindOf(b) != want {
			t.Errorf("%s: found %v, kind %+v; want %+v", greeting, ok, gat.KindOf(b), want)
		}
		if got, err := os.ReadFile(requests); err != nil || len(got) > 0 {
			t.Errorf("%s: the plugin received %q (%v), want no request", greeting, got, err)
		}
	}
}
