package hosts_test

import (
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// runAndCheckClean runs a job, and checks that it leaves nothing on this machine or on the farm.
func runAndCheckClean(b *e2e.Bench, job workload.Job, sites string, change func(*runner.Config)) (runner.Result, []record.Event) {
	b.T.Helper()
	r, events := b.Run(job, sites, change)
	b.WantNoLocalLeftovers(r.Run)
	b.Farm.NoLeftovers(b.T)
	return r, events
}

// Where possible, the tests of bad input run each job twice. With a good site next to the bad one, the job
// must succeed. With the bad site alone, it must fail soon and give a hint.

// failsAlone runs a job on the bad site only, and checks that it fails and leaves nothing behind.
func failsAlone(b *e2e.Bench, c e2e.BadSite) {
	b.T.Helper()
	b.WantFailure(c)
	b.Farm.NoLeftovers(b.T)
}

// succeedsWithLocalSite runs a job on the bad site and on this machine. It checks that the job succeeds, and that
// the site's error is reported.
func succeedsWithLocalSite(b *e2e.Bench, c e2e.BadSite) {
	b.T.Helper()
	app, listener := b.WaitForSite("bad", record.SiteFailed)
	r, events := b.Run(workload.Job{App: app, Workers: 1}, e2e.LocalSite+c.Site, func(o *runner.Config) {
		if c.Change != nil {
			c.Change(o)
		}
		e2e.AddListener(o, listener)
	})
	e2e.WantOK(b.T, r)
	b.WantNoLocalLeftovers(r.Run)
	text := e2e.SiteError(events, "bad")
	for _, want := range c.Mentions {
		if !strings.Contains(text, want) {
			b.T.Errorf("the site's events report %q, want them to contain %q", text, want)
		}
	}
	for _, s := range r.Report.Sites {
		if s.Site == "bad" && !strings.Contains(s.Error, c.Mentions[0]) {
			b.T.Errorf("the report has the error %q for the bad site, want it to contain %q", s.Error, c.Mentions[0])
		}
	}
}
