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

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// cutEnv says how long [TestDetached] keeps the network cut.
const cutEnv = "ZORILLA_CUT"

// guarded is a bench with a host called "head", which wants a code besides a key.
func guarded(t *testing.T, f testbed.Factor) (*e2e.Bench, *testbed.Host) {
	t.Helper()
	testbed.Require(t)
	t.Parallel()
	f.Code = "123456"
	net := testbed.OddHosts(t, f.Oddity("head"), testbed.Oddity{Name: "plain"})
	return e2e.NewBenchIn(t, net.Net), net.Host("head")
}

// attachTo logs in again as zorilla attach does.
func attachTo(b *e2e.Bench, x *e2e.Live, u *e2e.Typist) error {
	return attachFor(b, b.T.Context(), x, u)
}

func attachFor(b *e2e.Bench, ctx context.Context, x *e2e.Live, u *e2e.Typist) error {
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

// detach cuts the head off the network until its site is detached.
func detach(b *e2e.Bench, x *e2e.Live, h *testbed.Host) {
	b.T.Helper()
	cut(b, h)
	s := x.Await("site head: detached, with the cure", time.Minute, func(e record.Event) bool {
		s, ok := e.Data.(record.SiteChanged)
		return ok && s.Site == "head" && s.State == record.SiteDetached && strings.Contains(s.Error, "zorilla attach "+x.Name)
	}).Data.(record.SiteChanged)
	b.T.Logf("site head: detached: %s", s.Error)
}

// TestDetached cuts the network to a host whose login takes a code, for ten minutes
// with ZORILLA_CUT=10m. The job there finishes meanwhile. Nobody is asked and nothing
// is dialled until somebody attaches, who types one code; then all output comes home.
func TestDetached(t *testing.T) {
	b, h := guarded(t, testbed.Factor{})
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
			e2e.Impatient(length + 2*time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	b.WantLogins(h, 1, 1)
	cut := time.Now()
	detach(b, x, h)
	b.OpenGates(h) // the workers end while nobody can reach them
	early := &e2e.Typist{Code: "123456"}
	impatience, enough := context.WithTimeout(t.Context(), time.Second)
	defer enough()
	if err := attachFor(b, impatience, x, early); !errors.Is(err, context.DeadlineExceeded) || len(early.Questions()) != 0 {
		t.Errorf("attached to a host that is cut off: %v, asked %q", err, early.Questions())
	}
	<-time.After(time.Until(cut.Add(length)))
	restore(b, h)
	<-time.After(3 * time.Second) // time enough to dial silently
	b.WantLogins(h, 1, 1)
	if n := len(u.Questions()); n != 1 {
		t.Errorf("asked %q before anybody attached, want one question", u.Questions())
	}

	t.Logf("cut for %v", time.Since(cut))
	at := &e2e.Typist{Code: "123456"}
	began := time.Now()
	if err := attachTo(b, x, at); err != nil {
		t.Fatalf("attach: %v", err)
	}
	r := x.End(30 * time.Second)
	t.Logf("over %v after attach", time.Since(began))
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Again(); n != 0 {
		t.Errorf("%d attempts beyond the first, want none", n)
	}
	if len(u.Questions()) != 1 || len(at.Questions()) != 1 || !strings.Contains(at.Questions()[0], "head: (alice@") {
		t.Errorf("asked %q at first and %q at the attach, want one question each", u.Questions(), at.Questions())
	}
	b.WantLogins(h, 2, 2)
	b.Clean(x.Name)
}

// cutWay ends the logins to a host and lets no others in; its other connections stay.
func cutWay(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	e2e.OnHost(b.T, h, `nft add table inet cut && nft 'add chain inet cut in { type filter hook input priority 0; }' && nft add rule inet cut in tcp dport 22 drop`)
	b.Exec(h, "pkill", "-KILL", "-f", "^sshd: alice")
}

func restoreWay(b *e2e.Bench, h *testbed.Host) {
	b.T.Helper()
	e2e.OnHost(b.T, h, "nft delete table inet cut")
}

// TestDetachedCluster loses the login to a cluster with a queueing system. Nobody asks
// its scheduler meanwhile; the jobs in its queue are not given up.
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
		e2e.Often(o)
		o.Lease = 2 * time.Minute
		o.Ask = u.Ask
	})
	x.Running(2)
	cutWay(b, c.Head)
	x.Site("tulip", record.SiteDetached, time.Minute)
	b.OpenGates()
	<-time.After(4 * time.Second) // the workers end while nobody can reach them; some polls would come
	restoreWay(b, c.Head)
	b.WantLogins(c.Head, 1, 1)
	at := time.Now()
	if err := attachTo(b, x, u); err != nil {
		t.Fatalf("attach: %v", err)
	}
	r := x.End(time.Minute)
	t.Logf("over %v after attach", time.Since(at))
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Again(); n != 0 {
		t.Errorf("%d attempts beyond the first, want none", n)
	}
	b.WantLogins(c.Head, 2, 2)
	b.CloseGates()
	c.NoLeftovers(t)
	e2e.NothingHere(t, r.Run)
}

// TestDetachedHeadDies kills the hub on the head of a cluster that is detached: the way
// to it is cut, the network behind it is not. The pilots behind work on, whoever attaches
// gets another hub, and they find it.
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
			e2e.Impatient(2 * time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	cutWay(b, head)
	x.Site("head", record.SiteDetached, time.Minute)
	b.Exec(head, append([]string{"kill", "-KILL"}, b.Agents(head, x.Name, "hub")...)...)
	<-time.After(5 * time.Second) // the pilots miss it
	for _, h := range []*testbed.Host{farm.Inner1, farm.Inner2} {
		if len(b.Agents(h, x.Name, "pilot")) == 0 {
			t.Errorf("no pilot works on at %s", h.Name)
		}
	}
	restoreWay(b, head)
	at := time.Now()
	if err := attachTo(b, x, u); err != nil {
		t.Fatalf("attach: %v", err)
	}
	x.Beyond(2, at, 60*time.Second)
	t.Logf("output comes again %v after attach", time.Since(at))
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 2)
	if n := x.Again(); n != 0 {
		t.Errorf("%d attempts beyond the first, want none", n)
	}
	if n := len(u.Questions()); n != 2 {
		t.Errorf("asked %q, want one question at the start and one at the attach", u.Questions())
	}
	b.WantLogins(head, 2, 2)
	b.Clean(x.Name)
}

// TestDetachedAtTheEnd ends a run whose site is detached. It names what brings order
// there, which asks for one code, however many hosts the site has.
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
			e2e.Impatient(2 * time.Minute)(o)
			o.Ask = u.Ask
		})
	x.Running(2)
	cutWay(b, head)
	x.Site("head", record.SiteDetached, time.Minute)
	close(x.Now)
	r := x.End(40 * time.Second)
	if r.Outcome != record.OutcomeInterrupted {
		t.Errorf("outcome %q, error %v; want interrupted", r.Outcome, r.Err)
	}
	wantUnclean(b, x, r, "head")
	if n := len(u.Questions()); n != 1 {
		t.Errorf("asked %q, want no question at the end", u.Questions())
	}
	restoreWay(b, head)
	o := b.Options("[site.none]\nurl = \"local:\"\n")
	report, err := cleanup.Run(t.Context(), cleanup.Options{Runs: []string{r.Run}, State: o.State, Access: sites.Access{Backends: o.Backends, Dial: o.Dial, Home: o.Home, Ask: u.Ask}})
	if err != nil || len(report.Runs) != 1 || len(report.Runs[0].Left) > 0 {
		t.Errorf("gc: %+v, %v", report, err)
	}
	if n := len(u.Questions()); n != 2 {
		t.Errorf("asked %q, want one question of gc", u.Questions())
	}
	b.WantLogins(head, 2, 2)
	b.Clean(x.Name)
}

// TestFactorRefused is what can go wrong with a code.
func TestFactorRefused(t *testing.T) {
	b, h := guarded(t, testbed.Factor{})
	for name, c := range map[string]struct {
		u     *e2e.Typist
		asked int
		says  []string
	}{
		"wrong":          {&e2e.Typist{Code: "0"}, 6, []string{"permission denied: 6 answers were not accepted", "some servers lock an account"}},
		"no terminal":    {&e2e.Typist{Err: errors.New("there is no terminal to ask on")}, 1, []string{"there is no terminal to ask on", "openssh://", "ControlMaster", "type the command in a terminal"}},
		"nobody answers": {&e2e.Typist{}, 0, []string{"nobody answered within 2s", "start again"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBenchIn(t, b.Net)
			b.Fails(e2e.Bad{Site: e2e.BadURL(b.URL(h)), Says: c.says, Change: func(o *runner.Config) {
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
				t.Errorf("asked %q, want %d questions", c.u.Questions(), c.asked)
			}
			h.NoLeftovers(t)
		})
	}
	t.Run("nobody is there", func(t *testing.T) {
		b := e2e.NewBenchIn(t, b.Net)
		b.Fails(e2e.Bad{Site: e2e.BadURL(b.URL(h)), Says: []string{"nobody can be asked", "openssh://"}})
	})
}

func TestFactorExpired(t *testing.T) {
	b, h := guarded(t, testbed.Factor{Expired: true})
	u := &e2e.Typist{Code: "123456"}
	b.Fails(e2e.Bad{Site: e2e.BadURL(b.URL(h)), Says: []string{"the password has expired: the server asks for a new one", "log in with ssh in a terminal"},
		Change: func(o *runner.Config) { o.Ask = u.Ask }})
	if n := len(u.Questions()); n != 1 {
		t.Errorf("asked %q, want the code only", u.Questions())
	}
}

// TestUnansweredHoldsNobodyUp: while a question waits, other sites work and the job ends.
func TestUnansweredHoldsNobodyUp(t *testing.T) {
	b, h := guarded(t, testbed.Factor{})
	var mu sync.Mutex
	var withdrawn []error
	began := time.Now()
	r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1},
		fmt.Sprintf("[site.head]\nurl = %q\n[site.plain]\nurl = %q\nslots = 1\n", b.URL(h), b.URL(b.Host("plain"))),
		func(o *runner.Config) {
			o.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
				<-ctx.Done()
				mu.Lock()
				defer mu.Unlock()
				withdrawn = append(withdrawn, ctx.Err())
				return "", ctx.Err()
			}
		})
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "plain\n" {
		t.Errorf("ran on %q, want plain", got)
	}
	if d := time.Since(began); d > load.Stretch(30*time.Second) {
		t.Errorf("the run took %v", d)
	}
	if len(withdrawn) != 1 {
		t.Errorf("%d questions were withdrawn at the end, want one", len(withdrawn))
	}
	b.WantLogins(h, 0, 0)
	b.Net.NoLeftovers(t)
}

// TestInterruptedQuestion ends a run, as Ctrl-C does, while it asks.
func TestInterruptedQuestion(t *testing.T) {
	b, h := guarded(t, testbed.Factor{})
	asked, withdrawn := make(chan struct{}), make(chan struct{})
	x := b.Start(workload.Job{App: b.Script("echo never\n"), Workers: 1}, fmt.Sprintf("[site.head]\nurl = %q\n", b.URL(h)),
		func(o *runner.Config) {
			o.Ask = func(ctx context.Context, _, _ string, _ bool) (string, error) {
				close(asked)
				<-ctx.Done()
				close(withdrawn)
				return "", ctx.Err()
			}
		})
	<-asked
	at := time.Now()
	close(x.Graceful)
	r := x.End(20 * time.Second)
	<-withdrawn
	t.Logf("over %v after the interrupt", time.Since(at))
	if r.Outcome != record.OutcomeInterrupted || r.Exit != record.ExitInterrupted {
		t.Errorf("outcome %q, exit %d, error %v; want interrupted", r.Outcome, r.Exit, r.Err)
	}
	b.WantLogins(h, 0, 0)
	b.Clean(x.Name)
}
