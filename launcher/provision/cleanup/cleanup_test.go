package cleanup_test

import (
	"context"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/hosttest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var session = wire.SessionIDOf([5]byte{1})

// A deadRun holds the record of a run whose launcher dies, and the run's fake hosts.
type deadRun struct {
	t        *testing.T
	opts     cleanup.Options
	run      *record.Dir
	machines gatmem.Backend
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRun(t *testing.T) *deadRun {
	r := &deadRun{t: t, machines: make(gatmem.Backend)}
	r.opts.State = filepath.Join(t.TempDir(), "state")
	r.opts.Backends = []gat.Backend{
		r.machines,
		hosttest.Backend{Backend: r.machines, Scheme: "queue", SiteKind: gat.Kind{Queue: "fake"}},
		hosttest.Backend{Backend: r.machines, Scheme: "noshell", SiteKind: gat.Kind{Queue: "fake", NoShell: true}},
	}
	state, err := record.OpenState(r.opts.State)
	must(t, err)
	r.run, err = state.Create(record.Header{Run: string(session), Time: time.Now(), Out: t.TempDir()})
	must(t, err)
	return r
}

// inBubble runs a test with a new run on a fake clock.
func inBubble(t *testing.T, test func(t *testing.T, r *deadRun)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newRun(t)) })
}

// newHost returns a host on which the program /bin/agent runs until it is killed.
func (r *deadRun) newHost(name string) *hosttest.Host {
	h := hosttest.New(name)
	h.Install("/bin/agent", func(ctx context.Context, _ *gatmem.Proc) int {
		<-ctx.Done()
		return 0
	})
	r.t.Cleanup(h.Close)
	return h
}

// site adds a site with one login host, and records the login.
func (r *deadRun) site(scheme, name string) *hosttest.Host {
	h := r.newHost(name)
	if scheme != "mem" {
		h.Queue = new(gat.QueueInfo)
		h.HoldJobs = true
	}
	r.machines[name] = h.Machine
	r.made(record.Resource{Site: name, Kind: record.KindLogin, Details: record.Details{URLs: []string{scheme + "://" + name}}})
	return h
}

// planned records a resource whose creation was never confirmed.
func (r *deadRun) planned(m record.Resource) int {
	seq, err := r.run.Ledger.Declare(m)
	must(r.t, err)
	return seq
}

func (r *deadRun) made(m record.Resource) { must(r.t, r.run.Ledger.Confirm(r.planned(m), nil)) }

// dir creates and records the session's directory on a host.
func (r *deadRun) dir(site, behind string, h *hosttest.Host) {
	r.made(record.Resource{Site: site, Host: behind, Kind: record.KindDir, Details: record.Details{Path: h.MakeSession(session)}})
}

// login logs in to a host until the test ends.
func (r *deadRun) login(h *hosttest.Host) gat.Login {
	login, err := gatmem.Backend{"": h.Machine}.Open(r.t.Context(), gat.Target{URL: &url.URL{Scheme: "mem"}})
	must(r.t, err)
	return login
}

// submit starts or queues /bin/agent on a host.
func (r *deadRun) submit(h *hosttest.Host, name string) gat.JobID {
	ids, err := r.login(h).Submit(r.t.Context(), gat.JobSpec{Name: name, Argv: []string{"/bin/agent"}})
	must(r.t, err)
	return ids[0]
}

func (r *deadRun) state(h *hosttest.Host, id gat.JobID) gat.State {
	synctest.Wait()
	list, err := r.login(h).Status(r.t.Context(), id)
	must(r.t, err)
	return list[0].State
}

// gc simulates the death of the launcher, if it is still alive, and cleans up after all runs.
func (r *deadRun) gc() cleanup.Report {
	r.t.Helper()
	if r.run != nil {
		r.run.Close()
		r.run = nil
	}
	report, err := cleanup.Run(r.t.Context(), r.opts)
	must(r.t, err)
	return report
}

// wantGC calls gc and checks that it cleaned one run, with the given numbers of removed and remaining
// ledger entries.
func (r *deadRun) wantGC(removed, left int) cleanup.RunReport {
	r.t.Helper()
	report := r.gc()
	if len(report.Runs) != 1 || len(report.Runs[0].Removed) != removed || len(report.Runs[0].Left) != left {
		r.t.Fatalf("got %+v, want one run with %d entries removed and %d left", report, removed, left)
	}
	return report.Runs[0]
}

func wantEmpty(t *testing.T, hosts ...*hosttest.Host) {
	t.Helper()
	synctest.Wait()
	for _, h := range hosts {
		dirs := h.Sessions()
		procs := h.Find("/bin/agent")
		if len(dirs)+len(procs) > 0 {
			t.Errorf("host %s still has the directories %q and the processes %q", h.Name, dirs, procs)
		}
	}
}

func TestAgentsAndDirectories(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		head := r.site("mem", "lab")
		node := r.newHost("node")
		head.Behind = map[string]*gatmem.Machine{"node": node.Machine}
		r.dir("lab", "", head)
		r.dir("lab", "node", node)
		r.made(record.Resource{Site: "lab", Kind: record.KindHub, Details: record.Details{Job: string(r.submit(head, ""))}})
		r.made(record.Resource{Site: "lab", Host: "node", Kind: record.KindPilot, Details: record.Details{Job: string(r.submit(node, ""))}})
		logins := head.Calls(gat.OpLogIn)
		r.wantGC(4, 0)
		wantEmpty(t, head, node)
		if again := r.gc(); len(again.Runs) > 0 {
			t.Errorf("the second cleanup found %+v, want nothing", again.Runs)
		}
		if n := head.Calls(gat.OpLogIn) - logins; n != 1 {
			t.Errorf("%d logins, want 1", n)
		}
	})
}

// The launcher died before it learned where the probe had created the directory.
func TestUnconfirmedDirectory(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("mem", "lab")
		r.planned(record.Resource{Site: "lab", Kind: record.KindDir})
		h.MakeSession(session)
		r.wantGC(1, 0)
		wantEmpty(t, h)
	})
}

func TestQueuedJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("queue", "das")
		r.dir("das", "", h)
		known := r.submit(h, "ours")
		unknown := r.submit(h, "ours")
		foreign := r.submit(h, "theirs")
		h.Start(known)
		r.made(record.Resource{Site: "das", Kind: record.KindJob, Details: record.Details{Jobs: []string{string(known)}}})
		r.planned(record.Resource{Site: "das", Kind: record.KindJob, Details: record.Details{Name: "ours"}}) // the reply to the submission was lost
		r.planned(record.Resource{Site: "das", Host: "node7", Kind: record.KindNodeFiles})
		report := r.wantGC(3, 0)
		if !slices.Equal(report.Unchecked, []string{"das"}) || !slices.Equal(report.Unconfirmed["das"], []string{"node7"}) {
			t.Errorf("got the unchecked sites %q and the unconfirmed nodes %q, want das and its node7", report.Unchecked, report.Unconfirmed)
		}
		wantEmpty(t, h)
		got := []gat.State{r.state(h, known), r.state(h, unknown), r.state(h, foreign)}
		if want := []gat.State{gat.Cancelled, gat.Cancelled, gat.Queued}; !slices.Equal(got, want) {
			t.Errorf("got the states %v, want %v", got, want)
		}
	})
}

func TestReusedJobIDIsNotCancelled(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("queue", "das")
		ours := r.submit(h, "ours")
		theirs := r.submit(h, "thesis")
		r.made(record.Resource{Site: "das", Kind: record.KindJob, Details: record.Details{Name: "ours", Jobs: []string{string(ours), string(theirs)}}})
		var notes []string
		r.opts.Notify = func(text string) { notes = append(notes, text) }
		r.wantGC(1, 0)
		got := []gat.State{r.state(h, ours), r.state(h, theirs)}
		if want := []gat.State{gat.Cancelled, gat.Queued}; !slices.Equal(got, want) || len(notes) != 1 {
			t.Errorf("got the states %v and the notes %q, want %v and one note", got, notes, want)
		}
	})
}

func TestSiteWithoutShell(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("noshell", "gram")
		id := r.submit(h, "ours")
		r.made(record.Resource{Site: "gram", Kind: record.KindJob, Details: record.Details{Jobs: []string{string(id)}}})
		r.wantGC(1, 0)
		state := r.state(h, id)
		commands := h.Calls(gat.OpRun)
		if state != gat.Cancelled || commands > 0 {
			t.Errorf("the job is %v after %d shell commands, want it cancelled with no commands", state, commands)
		}
	})
}

func TestSilentSchedulerLeavesTimeForFiles(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("queue", "das")
		r.dir("das", "", h)
		r.made(record.Resource{Site: "das", Kind: record.KindJob, Details: record.Details{Jobs: []string{string(r.submit(h, "ours"))}}})
		h.Fault(gat.OpStatus, -1, gatmem.Hang)
		r.wantGC(0, 2)
		wantEmpty(t, h)
	})
}

func TestUnreachableSite(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct {
		op gat.Op
		do func(context.Context) error
	}{
		"login refused": {gat.OpLogIn, gatmem.Fail(gat.Denied, "no")},
		"login hangs":   {gat.OpLogIn, gatmem.Hang},
		"shell hangs":   {gat.OpRun, gatmem.Hang},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *deadRun) {
				up := r.site("mem", "up")
				down := r.site("mem", "down")
				r.dir("up", "", up)
				r.dir("down", "", down)
				down.Fault(fault.op, -1, fault.do)
				if left := r.wantGC(1, 1).Left[0]; left.Site != "down" || left.Reason == "" {
					t.Errorf("got %+v, want the site that is down, with a reason", left)
				}
				down.Fault(fault.op, 0, nil)
				r.wantGC(1, 0)
				wantEmpty(t, up, down)
			})
		})
	}
}

func TestRunningSessionIsLeftAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("mem", "lab")
		r.dir("lab", "", h)
		defer r.run.Close()
		report, err := cleanup.Run(t.Context(), r.opts)
		if err != nil || len(report.Runs) > 0 || h.Calls(gat.OpLogIn) > 0 {
			t.Errorf("got %+v, %v; want no cleanup and no login", report, err)
		}
	})
}

// The cleanup lists the caches of sites, and removes them only on request.
func TestCaches(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		h := r.site("mem", "lab")
		for _, dir := range []string{"/tmp/zorilla-1", "/scratch/zorilla-1", "/tmp/zorilla-1"} {
			r.made(record.Resource{Site: "lab", Kind: record.KindCache, Details: record.Details{Path: dir, Keep: true}})
		}
		if report := r.gc(); len(report.Kept) != 2 || h.Calls(gat.OpRun) > 0 {
			t.Errorf("got %+v, want two caches kept", report)
		}

		r.opts.Caches = true
		if report := r.gc(); len(report.Kept) > 0 || len(report.Emptied) != 2 || h.Calls(gat.OpRun) != 2 {
			t.Errorf("got %+v, want two caches removed", report)
		}
		if again := r.gc(); len(again.Emptied) > 0 {
			t.Errorf("the second cleanup removed %+v, want nothing", again.Emptied)
		}
	})
}

// The record of one run outlives its retention, because only it says where a cache is.
func TestOldRunsRememberCache(t *testing.T) {
	t.Parallel()
	r := newRun(t)
	cache := record.Resource{Site: "lab", Kind: record.KindCache, Details: record.Details{Path: "/tmp/zorilla-1", Keep: true}}
	r.made(cache)
	other := r.another(record.Header{})
	_, err := other.Ledger.Declare(cache)
	must(t, err)
	other.Close()
	r.run.Close()

	state, err := record.OpenState(r.opts.State)
	must(t, err)
	for _, want := range []int{1, 0} {
		if n, err := state.Prune(-time.Hour); n != want || err != nil {
			t.Errorf("Prune removed %d runs, error %v; want %d", n, err, want)
		}
	}
}
