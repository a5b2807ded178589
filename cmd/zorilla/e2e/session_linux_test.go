package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal/terminaltest"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A sessionUser runs shell commands on the client machine of a testbed.
type sessionUser struct {
	*e2e.Bench
	env []string
}

func longTest(t *testing.T) {
	long.Require(t)
	testbed.Require(t)
	t.Parallel()
	requireZorilla(t)
}

func newSessionUser(t *testing.T, net *testbed.Net, sites string) *sessionUser {
	finder := binary.New(binary.Options{})
	t.Cleanup(func() { finder.Close() })
	pilot, err := finder.Find(t.Context(), "linux/"+runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}
	u := &sessionUser{Bench: e2e.NewBenchIn(t, net)}
	u.env = append(os.Environ(), "HOME="+u.Home, "XDG_STATE_HOME="+u.Home, "XDG_CONFIG_HOME=", "ZORILLA_PILOT="+pilot.Path, "SSH_AUTH_SOCK=")
	u.SaveSites(sites)
	t.Cleanup(func() {
		if out, _ := u.command("zorilla down -y --now; cat ~/zorilla/sessions/*/stderr; cat ~/zorilla/runs/*/events.jsonl | sort").CombinedOutput(); t.Failed() {
			t.Logf("%s", out)
		}
	})
	return u
}

func (u *sessionUser) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	u.T.Cleanup(cancel)
	return u.commandContext(ctx, line)
}

func (u *sessionUser) commandContext(ctx context.Context, line string) *exec.Cmd {
	cmd := u.Net.Command(ctx, "sh", "-c", line)
	cmd.Dir = u.Dir
	cmd.Env = u.env
	cmd.WaitDelay = time.Second
	return cmd
}

// run runs a shell command. It fails the test unless the command succeeds and its output matches pattern.
func (u *sessionUser) run(line, pattern string) string {
	u.T.Helper()
	out, err := u.command(line).CombinedOutput()
	if u.T.Logf("$ %s\n%s", line, out); err != nil || !regexp.MustCompile(pattern).Match(out) {
		u.T.Fatalf("%v; want %q", err, pattern)
	}
	return string(out)
}

// withCode runs a shell command on a terminal, and types the login code at its prompt.
func (u *sessionUser) withCode(t *testing.T, line string) {
	t.Helper()
	keys, name := terminaltest.OpenPTY(t)
	var out bytes.Buffer
	cmd := u.command("setsid -wc " + line + " <>" + name)
	cmd.Stdout = &out
	cmd.Stderr = &out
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
	u.run("until zorilla ps | grep '"+text+"'; do sleep 0.5; done", "")
}

// sessionPID is a shell expression for the process ID of the default session.
const sessionPID = `$(sed -n 's/.*"pid":\([0-9]*\).*"name":"default".*/\1/p' ~/zorilla/runs/*/ledger.jsonl)`

func hostSite(h *testbed.Host, slots int) string {
	return fmt.Sprintf("[site.%s]\nurl = \"ssh://%s@%s\"\nslots = %d\nuse = \"all\"\n", h.Name, h.User, h.Addr, slots)
}

func TestSessionPromptsAfterLostLogin(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Factor{Code: "123456"}.Oddity("head"), testbed.Oddity{Name: "plain"})
	head := net.Host("head")
	u := newSessionUser(t, net.Net, hostSite(head, 2)+hostSite(net.Host("plain"), 1))
	u.withCode(t, "zorilla up --idle 5s")
	u.run("zorilla run -n 3 printenv ZORILLA_HOSTNAME", "head")
	u.awaitPs("default: 0 ")
	u.Exec(head, "pkill", "-KILL", "-f", "^sshd: "+head.User) // the host sees its own processes only
	u.awaitPs("head.*" + string(record.SiteDetached))
	u.run("setsid -w zorilla run hostname", "(?m)^plain$")
	u.withCode(t, "zorilla run -n 3 printenv ZORILLA_HOSTNAME")
	u.run("zorilla down", `\b3 jobs`)
	u.WantLogins(head, 2, 2)
	head.NoLeftovers(t)
}

// Files remain cached on the host. The pilot may exit when idle more often than a lost pilot would be replaced.
func TestSessionCachesFiles(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	u := newSessionUser(t, net.Net, hostSite(net.Host("lab"), 1))
	u.run("zorilla up --idle 2s", "")

	u.run("head -c 20000000 /dev/urandom >data", "")
	for range 5 {
		if out := u.run("zorilla run wc -c data", "20000000"); strings.Contains(out, "warning") {
			t.Error("got a warning after an idle pilot exited")
		}
		u.awaitPs("default: 0 ")
	}

	// Only the first run has sent a megabyte or more. It may have sent two copies, if the hub was faster than the pilot.
	u.run(`grep -lE '"type":"files".*"bytes":[0-9]{7}' ~/zorilla/runs/*/events.jsonl | wc -l`, "^1\n$")
}

func TestSessionOnAHost(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	lab := net.Host("lab")
	u := newSessionUser(t, net.Net, hostSite(lab, 1))
	u.run("zorilla up --idle 2s --lease 10s", "")
	u.awaitPs("default: 0 ")

	// The session's process is suspended twice, each time until its files are gone from the host.
	defer u.command("kill -CONT " + sessionPID).Run()
	for range 2 {
		u.run("kill -STOP "+sessionPID, "")
		u.Exec(lab, "sh", "-c", "while ls -d /tmp/zorilla-*/s-*; do sleep 0.5; done")
		u.run("kill -CONT "+sessionPID+"; zorilla run hostname", "(?m)^lab$")
	}

	// The session's process is killed.
	u.run("kill -KILL "+sessionPID, "")
	u.awaitPs(string(record.RunDead))
	u.run("zorilla run hostname; test $? = 2", "default")
	u.run("zorilla down; test $? = 1 && zorilla down", "(?s)zorilla gc.*"+daemon.ErrNone.Error())
}

func TestSessionWithUnreachableSite(t *testing.T) {
	longTest(t)
	net := testbed.OddHosts(t, testbed.Oddity{Name: "lab"})
	lab := net.Host("lab")
	u := newSessionUser(t, net.Net, hostSite(lab, 1))
	u.run("zorilla up --idle 2s", "")
	u.awaitPs("default: 0 ")
	if err := lab.Cut(); err != nil {
		t.Fatal(err)
	}
	u.run("zorilla run hostname; test $? = 3", "(?s)lab.*zorilla down default")
	if err := lab.Restore(); err != nil {
		t.Fatal(err)
	}
	u.run("while zorilla ps | grep -q detached; do sleep 1; done; zorilla run hostname", "(?m)^lab$")
}

func TestSessionInAQueue(t *testing.T) {
	longTest(t)
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 2, Shared: "/shared"})
	das := grid.Clusters[0]
	u := newSessionUser(t, grid.Net, fmt.Sprintf("[site.das]\nurl = %q\nslots = 1\ncores = 1\nstop_before = \"10s\"\n", e2e.QueueURL(das)))
	const submitted = `cat ~/zorilla/runs/*/ledger.jsonl | grep -c '"op":"planned".*"kind":"job"'`
	u.run("zorilla up -n 1 --idle 10s --walltime 1m", `\b1 slot\b`)
	u.run("zorilla run -q true && zorilla run -q true && "+submitted, "^1\n")
	u.run("zorilla run -q --walltime 30m true && "+submitted, "^2\n") // the first pilot does not have that much time left
	u.awaitPs("default: 0 ")
	u.run("zorilla run --gpus 1 true; test $? = 3 && "+submitted, "(?s)GPU.*\n2\n")

	// The next pilot starts before the wall time of the previous one ends.
	u.run("zorilla run --array 1-80 sleep 1", `\b2 slots`)
	u.run("zorilla down", "")
	das.NoLeftovers(t)

	u.run("echo 'max_core_hours = 0.005' >>~/.config/zorilla/sites.toml && zorilla up", "--walltime")
	u.run("while zorilla run -q sleep 2; do echo ran; done", "(?s)ran.*max_core_hours")
	u.run("zorilla down", "")
	das.NoLeftovers(t)
}

// The session is suspended until its hub and pilot have exited. Later it is killed during a sweep, whose
// remaining tasks need a new pilot.
func TestSessionSleepsInAQueue(t *testing.T) {
	longTest(t)
	for name, scratch := range map[string]string{"pilot from the hub": "", "shared scratch": "scratch = '/shared'\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
			das := grid.Clusters[0]
			u := newSessionUser(t, grid.Net, fmt.Sprintf("[site.das]\nurl = %q\n%s", e2e.QueueURL(das), scratch))
			u.run("zorilla up --cores 2 --lease 30s", "")
			defer u.command("kill -CONT " + sessionPID).Run()
			u.run("kill -STOP "+sessionPID, "")
			u.Exec(das.Head, "sh", "-c", "while pgrep -f '[a]gent [a-z0-9]* -$'; do sleep 0.5; done")
			u.run("kill -CONT "+sessionPID+"; zorilla run hostname", "(?ms)--cores 2.*^das1$")

			u.run("zorilla run --out out --array 1-15 sleep 1 & until grep -qs ,done, out/tasks.csv; do sleep 0.2; done; kill -KILL "+sessionPID+"; wait", control.ErrDisconnected.Error())
			u.Exec(das.Head, "scancel", "--full", "--signal", "TERM", "--state", "RUNNING", "--user", das.Head.User)
			u.run("zorilla down; test $? = 1", "zorilla attach")
			u.run("zorilla attach", `\b15\D+15\b`)
			das.NoLeftovers(t)
		})
	}
}
