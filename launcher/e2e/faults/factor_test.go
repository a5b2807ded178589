package faults_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// cutEnv is the environment variable that sets the length of the outage in [TestDetached].
const cutEnv = "ZORILLA_CUT"

// hostWithCode returns a Bench and a host named "head" whose logins need a code in addition to a key.
func hostWithCode(t *testing.T, f testbed.Factor) (*e2e.Bench, *testbed.Host) {
	t.Helper()
	testbed.Require(t)
	t.Parallel()
	f.Code = "123456"
	net := testbed.OddHosts(t, f.Oddity("head"), testbed.Oddity{Name: "plain"})
	return e2e.NewBenchIn(t, net.Net), net.Host("head")
}

// attachTo logs in again, like zorilla attach.
func attachTo(b *e2e.Bench, x *e2e.Live, u *e2e.Typist) error {
	return attachContext(b, b.T.Context(), x, u)
}

func attachContext(b *e2e.Bench, ctx context.Context, x *e2e.Live, u *e2e.Typist) error {
	b.T.Helper()
	state, err := record.OpenState(b.Options("[site.none]\nurl = \"local:\"\n").State)
	if err != nil {
		b.T.Fatal(err)
	}
	launcher, err := control.OpenRun(state, x.Name)
	if err != nil {
		b.T.Fatal(err)
	}
	return launcher.Redial(ctx, u.Ask)
}

// detach disconnects the head node from the network, and waits until its site is detached.
func detach(b *e2e.Bench, x *e2e.Live, h *testbed.Host) {
	b.T.Helper()
	cut(b, h)
	s := x.Await("the site head to be detached, with a hint to run zorilla attach", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Site == "head" && s.State == record.SiteDetached && strings.Contains(s.Error, "zorilla attach "+x.Name)
	}).Data.(record.SiteChanged)
	b.T.Logf("site head: detached: %s", s.Error)
}

// TestDetached disconnects a host whose login needs a code; ZORILLA_CUT=10m makes the outage last ten
// minutes. The job there finishes meanwhile. The launcher neither prompts nor connects until the user
// attaches and types one code. Then all output is downloaded.
func TestDetached(t *testing.T) {
	b, h := hostWithCode(t, testbed.Factor{})
	length := 3 * time.Second
	if text := os.Getenv(cutEnv); text != "" {
		var err error
		if length, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	u := &e2e.Typist{Code: "123456"}
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 2}, fmt.Sprintf("[site.head]\nurl = %q\nslots = 2\n", b.URL(h)),
		func(o *runner.Config) {
			e2e.ShortTimeouts(length + 2*time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	b.WantLogins(h, 1, 1)
	cut := time.Now()
	detach(b, x, h)
	b.OpenGates(h) // the workers finish while the host is unreachable
	early := &e2e.Typist{Code: "123456"}
	shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := attachContext(b, shortCtx, x, early); !errors.Is(err, context.DeadlineExceeded) || len(early.Questions()) != 0 {
		t.Errorf("attach to a disconnected host: error %v, prompts %q; want a timeout and no prompt", err, early.Questions())
	}
	<-time.After(time.Until(cut.Add(length)))
	restore(b, h)
	<-time.After(3 * time.Second) // long enough for an unwanted automatic login
	b.WantLogins(h, 1, 1)
	if n := len(u.Questions()); n != 1 {
		t.Errorf("got the prompts %q before the attach, want one", u.Questions())
	}

	t.Logf("the outage lasted %v", time.Since(cut))
	at := &e2e.Typist{Code: "123456"}
	began := time.Now()
	if err := attachTo(b, x, at); err != nil {
		t.Fatalf("attach: %v", err)
	}
	r := x.End(30 * time.Second)
	t.Logf("the run ended %v after the attach", time.Since(began))
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if len(u.Questions()) != 1 || len(at.Questions()) != 1 || !strings.Contains(at.Questions()[0], "head: (alice@") {
		t.Errorf("got the prompts %q at the start and %q at the attach, want one each", u.Questions(), at.Questions())
	}
	b.WantLogins(h, 2, 2)
	b.WantClean(x.Name)
}

// blockLogins ends the SSH logins to a host and blocks new ones. The host's other connections continue to work.
func blockLogins(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	e2e.OnHost(b.T, h, `nft add table inet cut && nft 'add chain inet cut in { type filter hook input priority 0; }' && nft add rule inet cut in tcp dport 22 drop`)
	b.Exec(h, "pkill", "-KILL", "-f", "^sshd: alice")
}

func unblockLogins(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	e2e.OnHost(b.T, h, "nft delete table inet cut")
}

// TestDetachedCluster breaks the login to a cluster with a batch scheduler. The launcher does not poll the
// scheduler meanwhile, and does not give up the jobs in its queue.
func TestDetachedCluster(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 2}).Clusters[0]
	if err := (testbed.Factor{Code: "123456"}).Install(t.Context(), c.Head); err != nil {
		t.Fatal(err)
	}
	b := e2e.NewBenchIn(t, c.Net)
	u := &e2e.Typist{Code: "123456"}
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 2}, e2e.SiteOf(c, ""), func(o *runner.Config) {
		e2e.PollOften(o)
		o.Lease = 2 * time.Minute
		o.Ask = u.Ask
	})
	x.Running(2)
	blockLogins(b, c.Head)
	x.Site("tulip", record.SiteDetached, time.Minute)
	b.OpenGates()
	<-time.After(4 * time.Second) // the workers finish while the cluster is unreachable, and several polls are due
	unblockLogins(b, c.Head)
	b.WantLogins(c.Head, 1, 1)
	at := time.Now()
	if err := attachTo(b, x, u); err != nil {
		t.Fatalf("attach: %v", err)
	}
	r := x.End(time.Minute)
	t.Logf("the run ended %v after the attach", time.Since(at))
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	b.WantLogins(c.Head, 2, 2)
	b.CloseGates()
	c.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

// TestDetachedHeadDies kills the hub on the head node of a detached cluster. The login is broken, but the
// cluster's own network works. The pilots continue to work. An attach starts a new hub, and the pilots
// find it.
func TestDetachedHeadDies(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	head := farm.Bastion
	if err := (testbed.Factor{Code: "123456"}).Install(t.Context(), head); err != nil {
		t.Fatal(err)
	}
	b := e2e.NewBench(t, farm)
	u := &e2e.Typist{Code: "123456"}
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 2}, fmt.Sprintf("[site.head]\nurl = %q\nhosts = [\"inner[1-2]\"]\nslots = 1\n", b.URL(head)),
		func(o *runner.Config) {
			e2e.ShortTimeouts(2 * time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	blockLogins(b, head)
	x.Site("head", record.SiteDetached, time.Minute)
	b.Exec(head, append([]string{"kill", "-KILL"}, b.Agents(head, x.Name, "hub")...)...)
	<-time.After(5 * time.Second) // the pilots notice that the hub is gone
	for _, h := range []*testbed.Host{farm.Inner1, farm.Inner2} {
		if len(b.Agents(h, x.Name, "pilot")) == 0 {
			t.Errorf("the pilot on %s has exited", h.Name)
		}
	}
	unblockLogins(b, head)
	at := time.Now()
	if err := attachTo(b, x, u); err != nil {
		t.Fatalf("attach: %v", err)
	}
	x.OutputAfter(2, at, 60*time.Second)
	t.Logf("output resumed %v after the attach", time.Since(at))
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if n := len(u.Questions()); n != 2 {
		t.Errorf("got the prompts %q, want one at the start and one at the attach", u.Questions())
	}
	b.WantLogins(head, 2, 2)
	b.WantClean(x.Name)
}

// TestDetachedAtTheEnd ends a run whose site is detached. The run names the gc command that cleans up the
// site. That command prompts for one code, regardless of the number of hosts.
func TestDetachedAtTheEnd(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	head := farm.Bastion
	if err := (testbed.Factor{Code: "123456"}).Install(t.Context(), head); err != nil {
		t.Fatal(err)
	}
	b := e2e.NewBench(t, farm)
	u := &e2e.Typist{Code: "123456"}
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 2}, fmt.Sprintf("[site.head]\nurl = %q\nhosts = [\"inner[1-2]\"]\nslots = 1\n", b.URL(head)),
		func(o *runner.Config) {
			e2e.ShortTimeouts(2 * time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	blockLogins(b, head)
	x.Site("head", record.SiteDetached, time.Minute)
	close(x.Now)
	r := x.End(40 * time.Second)
	if r.Outcome != record.OutcomeInterrupted {
		t.Errorf("outcome %q, error %v; want interrupted", r.Outcome, r.Err)
	}
	wantUnclean(b, x, r, "head")
	if n := len(u.Questions()); n != 1 {
		t.Errorf("got the prompts %q, want none at the end of the run", u.Questions())
	}
	unblockLogins(b, head)
	o := b.Options("[site.none]\nurl = \"local:\"\n")
	report, err := cleanup.Run(t.Context(), cleanup.Options{
		Runs:    []string{r.Run},
		State:   o.State,
		Access:  sites.Access{Backends: o.Backends, Dial: o.Dial, Home: o.Home, Ask: u.Ask},
		Discard: func(context.Context, string, []string) bool { return true }, // the site may have results, so gc asks
	})
	if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 {
		t.Errorf("gc returned %+v, error %v; want no leftovers", report, err)
	}
	if n := len(u.Questions()); n != 2 {
		t.Errorf("got the prompts %q, want one more from gc", u.Questions())
	}
	b.WantLogins(head, 2, 2)
	b.WantClean(x.Name)
}

// TestSecondFactorFails checks the errors of a login whose code is wrong or cannot be entered.
func TestSecondFactorFails(t *testing.T) {
	b, h := hostWithCode(t, testbed.Factor{})
	errNoTerminal := errors.New("the test has no terminal")
	for name, c := range map[string]struct {
		u        *e2e.Typist
		asked    int
		cause    error
		mentions []string
	}{
		"wrong":       {&e2e.Typist{Code: "0"}, 6, nil, []string{h.User, " 6 "}},
		"no terminal": {&e2e.Typist{Err: errNoTerminal}, 1, errNoTerminal, []string{errNoTerminal.Error(), "openssh://", "ControlMaster"}},
		"no answer":   {&e2e.Typist{}, 0, gat.ErrUnanswered, []string{" 2s"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBenchIn(t, b.Net)
			b.WantFailure(e2e.BadSite{Site: e2e.BadURL(b.URL(h)), Class: gat.Denied, Cause: c.cause, Mentions: c.mentions, Change: func(o *runner.Config) {
				o.Ask = c.u.Ask
				if c.asked == 0 {
					o.AskTimeout = 2 * time.Second
					o.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
						<-ctx.Done()
						return "", ctx.Err()
					}
				}
			}})
			if n := len(c.u.Questions()); n != c.asked {
				t.Errorf("got the prompts %q, want %d", c.u.Questions(), c.asked)
			}
			h.NoLeftovers(t)
		})
	}
	t.Run("no way to prompt", func(t *testing.T) {
		b := e2e.NewBenchIn(t, b.Net)
		b.WantFailure(e2e.BadSite{Site: e2e.BadURL(b.URL(h)), Class: gat.Denied, Mentions: []string{h.User, "openssh://", "ControlMaster"}})
	})
}

func TestPasswordExpired(t *testing.T) {
	b, h := hostWithCode(t, testbed.Factor{Expired: true})
	u := &e2e.Typist{Code: "123456"}
	b.WantFailure(e2e.BadSite{Site: e2e.BadURL(b.URL(h)), Class: gat.Denied, Mentions: []string{h.User, shell.HintExpired},
		Change: func(o *runner.Config) { o.Ask = u.Ask }})
	if n := len(u.Questions()); n != 1 {
		t.Errorf("got the prompts %q, want only the one for the code", u.Questions())
	}
}

// While a prompt waits for an answer, the other sites work and the job finishes.
func TestPromptDoesNotBlockOtherSites(t *testing.T) {
	b, h := hostWithCode(t, testbed.Factor{})
	var mu sync.Mutex
	var cancelled []error
	began := time.Now()
	r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1},
		fmt.Sprintf("[site.head]\nurl = %q\n[site.plain]\nurl = %q\nslots = 1\n", b.URL(h), b.URL(b.Host("plain"))),
		func(o *runner.Config) {
			o.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
				<-ctx.Done()
				mu.Lock()
				defer mu.Unlock()
				cancelled = append(cancelled, ctx.Err())
				return "", ctx.Err()
			}
		})
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "plain\n" {
		t.Errorf("the worker ran on %q, want plain", got)
	}
	if d := time.Since(began); d > load.Stretch(30*time.Second) {
		t.Errorf("the run took %v", d)
	}
	if len(cancelled) != 1 {
		t.Errorf("%d prompts were cancelled at the end of the run, want 1", len(cancelled))
	}
	b.WantLogins(h, 0, 0)
	b.Net.NoLeftovers(t)
}

// TestInterruptDuringPrompt interrupts a run during a prompt, like Ctrl-C.
func TestInterruptDuringPrompt(t *testing.T) {
	b, h := hostWithCode(t, testbed.Factor{})
	asked := make(chan struct{})
	cancelled := make(chan struct{})
	x := b.Start(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.head]\nurl = %q\n", b.URL(h)),
		func(o *runner.Config) {
			o.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
				close(asked)
				<-ctx.Done()
				close(cancelled)
				return "", ctx.Err()
			}
		})
	<-asked
	at := time.Now()
	close(x.Graceful)
	r := x.End(20 * time.Second)
	<-cancelled
	t.Logf("the run ended %v after the interrupt", time.Since(at))
	if r.Outcome != record.OutcomeInterrupted || r.Exit != record.ExitInterrupted {
		t.Errorf("outcome %q, exit %d, error %v; want interrupted", r.Outcome, r.Exit, r.Err)
	}
	b.WantLogins(h, 0, 0)
	b.WantClean(x.Name)
}
