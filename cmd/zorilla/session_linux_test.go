package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal/terminaltest"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

// A sessionUser types commands at the client of a testbed.
type sessionUser struct {
	*e2e.Bench
	env []string
}

func longTest(t *testing.T) {
	if !e2e.Long() {
		t.Skip("takes a minute or more: set ZORILLA_LONG=1")
	}
	testbed.Require(t)
	t.Parallel()
}

func newSessionUser(t *testing.T, net *testbed.Net, sites string) *sessionUser {
	finder := binary.New(binary.Options{})
	t.Cleanup(func() { finder.Close() })
	pilot, err := finder.Find(t.Context(), "linux/"+runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}
	u := &sessionUser{Bench: e2e.NewBenchIn(t, net)}
	u.env = append(os.Environ(), "HOME="+u.Home, "XDG_STATE_HOME="+u.Home, "ZORILLA_PILOT="+pilot.Path, "SSH_AUTH_SOCK=")
	if err := os.WriteFile(filepath.Join(u.Dir, "sites.toml"), []byte(sites), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if out, _ := u.command("zorilla down -y --now; cat ~/zorilla/sessions/*/stderr; cat ~/zorilla/runs/*/events.jsonl | sort").CombinedOutput(); t.Failed() {
			t.Logf("%s", out)
		}
	})
	return u
}

func (u *sessionUser) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	u.T.Cleanup(cancel)
	cmd := u.Net.Command(ctx, "sh", "-c", line)
	cmd.Dir, cmd.Env, cmd.WaitDelay = u.Dir, u.env, time.Second
	return cmd
}

// does runs a line of sh, which must succeed and print what matches the pattern.
func (u *sessionUser) does(line, pattern string) string {
	u.T.Helper()
	out, err := u.command(line).CombinedOutput()
	if u.T.Logf("$ %s\n%s", line, out); err != nil || !regexp.MustCompile(pattern).Match(out) {
		u.T.Fatalf("%v; want %q", err, pattern)
	}
	return string(out)
}

// withCode runs a line on a terminal, and types the code that it must ask for.
func (u *sessionUser) withCode(t *testing.T, line string) {
	t.Helper()
	keys, name := terminaltest.OpenPTY(t)
	var out bytes.Buffer
	cmd := u.command("setsid -wc " + line + " <>" + name)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	terminaltest.ReadUntil(t, bufio.NewReader(keys), "site head: ")
	terminaltest.WaitEcho(t, keys, false)
	keys.WriteString("123456\n")
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, &out)
	}
}

func (u *sessionUser) awaitPs(text string) {
	u.T.Helper()
	u.does("until zorilla ps | grep '"+text+"'; do sleep 0.5; done", "")
}

// sessionPID is a word of sh for the process of the default session.
const sessionPID = `$(sed -n 's/.*"pid":\([0-9]*\).*"name":"default".*/\1/p' ~/zorilla/runs/*/ledger.jsonl)`

func hostSite(h *testbed.Host, slots int) string {
	return fmt.Sprintf("[site.%s]\nurl = \"ssh://%s@%s\"\nslots = %d\nuse = \"all\"\n", h.Name, h.User, h.Addr, slots)
}

func TestSessionAsksAgain(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Factor{Code: "123456"}.Oddity("head"), testbed.Oddity{Name: "plain"})
	head := net.Host("head")
	u := newSessionUser(t, net.Net, hostSite(head, 2)+hostSite(net.Host("plain"), 1))
	u.withCode(t, "zorilla up --idle 5s")
	u.does("zorilla run -n 3 printenv ZORILLA_HOSTNAME", "head")
	u.awaitPs("session default: 0 slots")
	u.Exec(head, "pkill", "-KILL", "-f", "^sshd: "+head.User) // the host sees its own processes only
	u.awaitPs("site head: detached")
	u.does("setsid -w zorilla run hostname", "(?m)^plain$")
	u.withCode(t, "zorilla run -n 3 printenv ZORILLA_HOSTNAME")
	u.does("zorilla down", "after 3 jobs")
	u.WantLogins(head, 2, 2)
	head.NoLeftovers(t)
}

func TestSessionOnAHost(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	lab := net.Host("lab")
	u := newSessionUser(t, net.Net, hostSite(lab, 1))
	u.does("zorilla up --idle 2s --lease 10s", "is up")

	// Files stay, also when the pilot leaves more often than a lost one is replaced.
	u.does("head -c 20000000 /dev/urandom >data", "")
	for range 5 {
		if out := u.does("zorilla run wc -c data", "20000000"); strings.Contains(out, "warning") {
			t.Error("an idle pilot is nothing to warn of")
		}
		u.awaitPs("session default: 0 slots")
	}
	u.does(`cat ~/zorilla/runs/*/events.jsonl | grep '"transfer"' | tail -1`, `"up":[23]\d{7},`)

	// This machine sleeps, twice, until all is gone from the host.
	defer u.command("kill -CONT " + sessionPID).Run()
	for range 2 {
		u.does("kill -STOP "+sessionPID, "")
		u.Exec(lab, "sh", "-c", "while ls -d /tmp/zorilla-*/s-*; do sleep 0.5; done")
		u.does("kill -CONT "+sessionPID+"; zorilla run hostname", "(?m)^lab$")
	}

	// Its process is killed.
	u.does("kill -KILL "+sessionPID, "")
	u.awaitPs("dead")
	u.does("zorilla run hostname; test $? = 2", "its process was killed")
	u.does("zorilla down; test $? = 1 && zorilla down", "(?s)zorilla gc.*"+daemon.ErrNone.Error())
}

func TestSessionWhoseSitesHaveGone(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	lab := net.Host("lab")
	u := newSessionUser(t, net.Net, hostSite(lab, 1))
	u.does("zorilla up --idle 2s", "is up")
	u.awaitPs("session default: 0 slots")
	if err := lab.Cut(); err != nil {
		t.Fatal(err)
	}
	u.does("zorilla run hostname; test $? = 3", "(?s)site lab.*zorilla down default")
	if err := lab.Restore(); err != nil {
		t.Fatal(err)
	}
	u.does("while zorilla ps | grep -q detached; do sleep 1; done; zorilla run hostname", "(?m)^lab$")
}

func TestSessionInAQueue(t *testing.T) {
	longTest(t)
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 2, Shared: "/shared"})
	das := grid.Clusters[0]
	u := newSessionUser(t, grid.Net, fmt.Sprintf("[site.das]\nurl = %q\nslots = 1\ncores = 1\nstop_before = \"10s\"\n", e2e.QueueURL(das)))
	const submitted = `cat ~/zorilla/runs/*/ledger.jsonl | grep -c '"op":"made".*"kind":"job"'`
	u.does("zorilla up --idle 10s --walltime 1m", "is up, with 1 slot")
	u.does("zorilla run -q true && zorilla run -q true && "+submitted, "^1\n")
	u.does("zorilla run -q --walltime 30m true && "+submitted, "^2\n") // the first pilot has not that time
	u.awaitPs("session default: 0 slots")
	u.does("zorilla run --gpus 1 true; test $? = 3 && "+submitted, "(?s)GPU.*\n2\n")

	// The next pilot is there before the wall time of the one before ends.
	u.does("zorilla run --array 1-80 sleep 1", "(?s)2 slots.*80 of 80 tasks done")
	u.does("zorilla down", "is down")
	das.NoLeftovers(t)

	u.does("echo 'max_core_hours = 0.005' >>sites.toml && zorilla up", "one hour at a time")
	u.does("while zorilla run -q sleep 2; do echo ran; done", "(?s)ran.*max_core_hours")
	u.does("zorilla down", "is down")
	das.NoLeftovers(t)
}

// TestSessionSleepsInAQueue: this machine sleeps until hub and pilot have left the cluster. Later the session
// is killed in the middle of a sweep, whose rest needs a new pilot.
func TestSessionSleepsInAQueue(t *testing.T) {
	longTest(t)
	for name, scratch := range map[string]string{"pilot from the hub": "", "shared scratch": "scratch = '/shared'\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
			das := grid.Clusters[0]
			u := newSessionUser(t, grid.Net, fmt.Sprintf("[site.das]\nurl = %q\n%s", e2e.QueueURL(das), scratch))
			u.does("zorilla up --cores 2 --lease 30s", "is up")
			defer u.command("kill -CONT " + sessionPID).Run()
			u.does("kill -STOP "+sessionPID, "")
			u.Exec(das.Head, "sh", "-c", "while pgrep -f '[a]gent [a-z0-9]* -$'; do sleep 0.5; done")
			u.does("kill -CONT "+sessionPID+"; zorilla run hostname", "(?ms)with its --cores 2.*^das1$")

			u.does("zorilla run --out out --array 1-15 sleep 1 & until grep -qs ,done, out/tasks.csv; do sleep 0.2; done; kill -KILL "+sessionPID+"; wait", control.ErrDisconnected.Error())
			u.Exec(das.Head, "scancel", "--user", das.Head.User)
			u.does("zorilla down; test $? = 1", "it had a sweep.*zorilla attach")
			u.does("zorilla attach", "15 of 15 tasks done")
			das.NoLeftovers(t)
		})
	}
}
