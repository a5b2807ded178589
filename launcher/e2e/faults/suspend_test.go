//go:build unix

package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// TestResultsSurviveSuspendedLauncher suspends the launcher and disconnects the network, like closing the lid of a laptop. The
// worker outlasts the pilots' lease. The spare pilot exits once the worker has finished. When the launcher
// continues, it downloads the results, and no worker is restarted.
func TestResultsSurviveSuspendedLauncher(t *testing.T) {
	farm, b := ownFarm(t)
	x := b.StartChild(e2e.Child{App: b.Script(e2e.Waiting + "sleep 8; echo $ZORILLA_ATTEMPT >result\n"), Workers: 1,
		Sites: fmt.Sprintf("[site.plain]\nurl = %q\npilots = 2\nslots = 1\n", b.URL(farm.Plain)), Lease: 5 * time.Minute, AgentLease: 5 * time.Second})
	pilots := func() int { return len(b.Agents(farm.Plain, x.Session, "pilot")) }
	e2e.Eventually(t, "two pilots are running", 20*time.Second, func() bool { return pilots() == 2 })
	if err := x.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := farm.Plain.Cut(); err != nil {
		t.Fatal(err)
	}
	b.OpenGates(farm.Plain)
	e2e.Eventually(t, "the worker has exited", 30*time.Second, func() bool {
		return strings.TrimSpace(e2e.OnHost(t, farm.Plain, "pgrep -u alice -f '[a]pp-' || :")) == ""
	})
	e2e.Eventually(t, "the spare pilot has exited", time.Minute, func() bool { return pilots() < 2 })
	restore(b, farm.Plain)
	if err := x.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := x.Wait(90 * time.Second); err != nil {
		t.Errorf("the run ended with %v: %s", err, x.Stderr.String())
	}
	for name, want := range map[string]string{"stdout": "attempt 1 ", "result": "1\n"} {
		data, err := os.ReadFile(filepath.Join(x.Out, "worker-0", name))
		if err != nil || !strings.Contains(string(data), want) {
			t.Errorf("%s is %q, error %v; want it to contain %q", name, data, err, want)
		}
	}
	if t.Failed() {
		journal, _ := os.ReadFile(filepath.Join(b.Dir, "state", "runs", x.Session, "events.jsonl"))
		t.Logf("events:\n%s", journal)
	}
	b.CloseGates()
	farm.NoLeftovers(t)
}

// Two sites on one host connect over its loopback interface. While the launcher is suspended, their workers
// use a connection from before, and open a new one.
func TestSitesTalkWhileLauncherIsSuspended(t *testing.T) {
	farm, b := ownFarm(t)
	app := b.Script(`exec perl -MIO::Socket::INET -e '
$| = 1;
$l = IO::Socket::INET->new(LocalPort => 80, Listen => 2) or die $!;
sub pair {
	my $out;
	select undef, undef, undef, 0.05 until $out = IO::Socket::INET->new("worker-" . (1 - $ENV{ZORILLA_RANK}) . ":80");
	return $out, scalar $l->accept;
}
sub talk { my ($out, $in, $text) = @_; print $out "$text\n"; print scalar <$in> }
@old = pair;
talk @old, "awake";
select undef, undef, undef, 0.05 until -e $ARGV[0];
talk @old, "old";
talk pair(), "new";' ` + e2e.Gate)
	sites := fmt.Sprintf("[defaults]\nslots = 1\n[site.a]\nurl = %[1]q\n[site.b]\nurl = %[1]q\n", b.URL(farm.Plain))
	x := b.StartChild(e2e.Child{App: app, Workers: 2, Sites: sites, Lease: 5 * time.Minute})
	e2e.Eventually(t, "a connection on the loopback interface", 20*time.Second, func() bool {
		return strings.Contains(e2e.OnHost(t, farm.Plain, "grep -E ' 0100007F:[0-9A-F]{4} 01 ' /proc/net/tcp || :"), "0100007F")
	})

	if err := x.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	suspended := time.Now()
	b.OpenGates(farm.Plain)
	e2e.Eventually(t, "the workers have exited", time.Minute, func() bool {
		return strings.TrimSpace(e2e.OnHost(t, farm.Plain, "pgrep -u alice -x perl || :")) == ""
	})
	t.Logf("the workers finished %v after the suspension", time.Since(suspended))

	if err := x.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := x.Wait(90 * time.Second); err != nil {
		t.Errorf("the run ended with %v: %s", err, x.Stderr.String())
	}
	for _, worker := range []string{"worker-0", "worker-1"} {
		got, err := os.ReadFile(filepath.Join(x.Out, worker, "stdout"))
		if want := "awake\nold\nnew\n"; err != nil || string(got) != want {
			t.Errorf("%s printed %q, error %v; want %q", worker, got, err, want)
		}
	}
	b.CloseGates()
	farm.NoLeftovers(t)
}
