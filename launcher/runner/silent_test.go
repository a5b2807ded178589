//go:build unix

package runner_test

import (
	"context"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// silent is a backend that logs in to a host on which no command ever begins.
type silent struct{ local.Backend }

func (silent) Schemes() []string { return []string{"silent"} }

func (silent) Check(*url.URL) error { return nil }

func (s silent) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := s.Backend.Open(ctx, t)
	return silentLogin{l}, err
}

type silentLogin struct{ gat.Login }

func (silentLogin) Run(ctx context.Context, _ gat.Command) (gat.Process, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

var silentSite = sites.Site{Name: "silent", URLs: []*url.URL{{Scheme: "silent", Host: "h"}}, Pilots: 1, Slots: 1, Lease: 7 * time.Minute}

// TestSilentSite has a host on which nothing begins beside one that works: the run is over when
// its job is, and says what it could not look at and when that ends by itself.
func TestSilentSite(t *testing.T) {
	b := localBench(t)
	site, here := silentSite, sites.Site{Name: "here", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}, Pilots: 1, Slots: 1}
	x := b.Start(workload.Job{App: b.Script("echo hello\n"), Workers: 1}, "[site.none]\nurl = \"local:\"\n", func(o *runner.Config) {
		o.Dial, o.Sites, o.Backends = nil, []*sites.Site{&site, &here}, []gat.Backend{local.Backend{}, silent{}}
	})
	r := x.End(2 * time.Minute)
	if r.Err != nil || r.Outcome != record.OutcomeOK || b.Stdout(r, 0) != "hello\n" {
		t.Errorf("outcome %q, error %v; want ok", r.Outcome, r.Err)
	}
	if len(r.Report.Leftovers) != 1 || r.Report.Leftovers[0].Site != "silent" {
		t.Errorf("left by the report: %+v; want what may be at the silent site", r.Report.Leftovers)
	}
	if n := x.Count(func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Site == "silent" && strings.Contains(w.Text, "within 7m") && strings.Contains(w.Text, "zorilla gc "+r.Run)
	}); n != 1 {
		t.Errorf("%d warnings say when the silent site ends by itself, and what ends it sooner; want one", n)
	}
}

// TestSilentSiteChecked tells of a site that works before it has given up one that is silent.
func TestSilentSiteChecked(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	site, here := silentSite, sites.Site{Name: "here", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}, Pilots: 1, Slots: 1}
	var told []string
	check.Sites(ctx, []*sites.Site{&site, &here}, check.Options{
		Access: sites.Access{Backends: []gat.Backend{local.Backend{}, silent{}}},
		Found: func(c check.SiteCheck) {
			told = append(told, c.Site)
			cancel() // or it would be some seconds more
		},
	})
	if strings.Join(told, " ") != "here silent" {
		t.Errorf("told of %q, want the site that answers first", told)
	}
}

// TestSilentScheduler has the commands of a scheduler wait for ever: the user is told, the job
// is done elsewhere, the run ends, and the files on the head node, which answers, are gone.
func TestSilentScheduler(t *testing.T) {
	b := localBench(t)
	q := newFakeQueue(t, "fake")
	q.mute = true
	here := sites.Site{Name: "here", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}, Pilots: 1, Slots: 1}
	wait, open := gateHere(b)
	x := startWith(b, []*fakeQueue{q}, workload.Job{App: b.Script("echo hello\n" + wait), Workers: 1}, q.site(1), &here)
	x.Running(1)
	x.Site("fake", record.SiteStarting, time.Minute)
	x.Await("word of the scheduler that does not answer", time.Minute, func(e record.Event) bool {
		w, ok := e.Data.(record.Warned)
		return ok && w.Site == "fake" && strings.Contains(w.Text, "the scheduler has not answered for 10s")
	})
	open()
	r := x.End(2 * time.Minute)
	if r.Err != nil || r.Outcome != record.OutcomeOK || b.Stdout(r, 0) != "hello\n" {
		t.Errorf("outcome %q, error %v; want ok", r.Outcome, r.Err)
	}
	e2e.NothingHere(t, r.Run)
}
