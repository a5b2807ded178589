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

// The example in Python keeps the contract.
func TestExample(t *testing.T) { conformance(t, example(t), true) }

// A signal cuts a write to a full pipe short. The example writes the rest.
func TestExampleInterrupted(t *testing.T) {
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

// So does a program that knows all that there is to know.
func TestConformance(t *testing.T) {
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

// script writes a program for sh.
func script(t *testing.T, text string) string {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("the programs are for sh")
	}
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

// A program that is broken is told of in its own words, and nothing waits for it.
func TestBroken(t *testing.T) {
	for _, tt := range []struct {
		name, script string
		want         []string
		class        gat.Class
		limit        time.Duration // for an answer; 0 means the usual one
	}{
		{"dies at once", `echo 'no module named grid' >&2; exit 3`, []string{"zorilla-backend-test: it ended with status 3; its last words: no module named grid"}, gat.Permanent, 0},
		{"says nothing", `echo 'asking the licence server' >&2; exec sleep 1000`, []string{"no greeting within", "asking the licence server"}, gat.Permanent, time.Second},
		{"greets people", `echo 'Welcome to the grid!'; exec cat`, []string{`it wrote "Welcome to the grid!": standard output is for the protocol`}, gat.Permanent, 0},
		{"writes without end", `exec tr '\0' x </dev/zero`, []string{"a line of more than 4194304 bytes", `"xxxx`}, gat.Permanent, 0},
		{"other version", `echo '{"version": 7}'; exec cat`, []string{"version 7 of the protocol", "version 1"}, gat.Permanent, 0},
		{"refuses", greet + `echo '{"id": 1, "error": {"class": "denied", "text": "no such user", "hint": "ask Ann"}}'; exec cat`, []string{"no such user (ask Ann)"}, gat.Denied, 0},
		{"asks nobody", greet + `echo '{"id": 1, "ask": "password"}'; exec cat`, []string{`asks "password" and nobody can be asked`}, gat.Denied, 0},
		{"answers another", greet + `echo '{"id": 2}'; exec cat`, []string{"answered request 2, which waits for no answer"}, gat.Permanent, 0},
		{"forgets to log in", greet + `exec sleep 1000`, []string{"deadline exceeded"}, gat.Transient, time.Second},

		{"dies later", opens + `echo 'lost the grid' >&2; kill -9 $$`, []string{"it ended with status 137; its last words: lost the grid"}, gat.Transient, 0},
		{"leaves a child", opens + `sleep 1000 & exit 4`, []string{"it ended with status 4"}, gat.Transient, 0},
		{"hangs later", opens + `exec sleep 1000`, []string{`did not answer "status" within`}, gat.Transient, time.Second},
		{"reads no more", opens + `exec sleep 1000 <&-`, []string{`did not answer "status" within`}, gat.Transient, time.Second},
		{"odd state", opens + `echo '{"id": 2, "jobs": [{"state": "asleep"}]}'; exec cat`, []string{`"asleep" is no state of a job`}, gat.Permanent, 0},
		{"too few states", opens + `echo '{"id": 2, "jobs": []}'; exec cat`, []string{"asked about 1 jobs and told of 0"}, gat.Permanent, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := plugin.Backend{Scheme: "test", Path: script(t, tt.script), Start: tt.limit, Answer: tt.limit}
			ctx := t.Context()
			if tt.name == "forgets to log in" {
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
			if got := gat.ClassOf(err); got != tt.class {
				t.Errorf("class is %v, want %v: %v", got, tt.class, err)
			}
		})
	}
}

// What a program leaves running ends with it, but for what has a session of its own, as
// jobs do.
func TestChildren(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("processes are found on Linux only")
	}
	t.Parallel()
	mark := "mark-" + rand.Text()
	for name, end := range map[string]string{"ends": "exit 4", "ends with its input": "exec cat", "is killed": "kill -9 $$", "talks nonsense": "echo; exec sleep 1000"} {
		b := plugin.Backend{Scheme: "test", Path: script(t, greet+`
export MARK=`+mark+`; sleep 1000 & (sleep 1000 >&- 2>&- &); echo '{"id": 1}'; read -r q; `+end)}
		l, err := b.Open(t.Context(), target)
		if err != nil {
			t.Fatal(err)
		}
		until(t, "two children run", func() bool { return len(gattest.Processes(mark)) == 2 })
		if name != "ends with its input" {
			if _, err := l.Status(t.Context(), "job"); err == nil {
				t.Errorf("a program that %s has answered", name)
			}
		}
		l.Close()
		until(t, "a program that "+name+" leaves nothing", func() bool { return len(gattest.Processes(mark)) == 0 })
	}
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(gattest.Patience); !holds(); {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not so after %v", what, gattest.Patience)
		}
	}
}

// Questions go to the user, and answers to the program's input.
func TestQuestions(t *testing.T) {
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
		t.Error("a program that said nothing of it can run commands")
	}
	to.Ask = func(context.Context, string, string, bool) (string, error) { return "", errors.New("nobody there") }
	if _, err := b.Open(t.Context(), to); gat.ClassOf(err) != gat.Denied || !strings.Contains(err.Error(), "nobody there") {
		t.Errorf("without an answer: %v", err)
	}
}

// The greeting tells the kind of a program's sites, before any login.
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
			t.Errorf("%s: the program was asked %q (%v), want nothing", greeting, got, err)
		}
	}
}
