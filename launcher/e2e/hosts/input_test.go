package hosts_test

import (
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// attempt runs a job and makes sure that it leaves nothing, here or on the farm.
func attempt(b *e2e.Bench, job workload.Job, sites string, change func(*runner.Config)) (runner.Result, []record.Event) {
	b.T.Helper()
	r, events := b.Run(job, sites, change)
	b.NothingHere(r.Run)
	b.Farm.NoLeftovers(b.T)
	return r, events
}

// The tests of bad input run each job twice where that makes sense: with a good
// site beside the bad one, where the job has to end well, and with the bad site alone,
// where it must end soon and say what to try.

// failsAlone runs a job on the bad site only, and nothing is left.
func failsAlone(b *e2e.Bench, c e2e.Bad) {
	b.T.Helper()
	b.Fails(c)
	b.Farm.NoLeftovers(b.T)
}

// othersSuffice runs a job on the bad site and on this machine.
func othersSuffice(b *e2e.Bench, c e2e.Bad) {
	b.T.Helper()
	app, see := b.Patient("bad", record.SiteFailed)
	r, events := b.Run(workload.Job{App: app, Workers: 1}, e2e.Here+c.Site, func(o *runner.Config) {
		if c.Change != nil {
			c.Change(o)
		}
		e2e.Also(o, see)
	})
	e2e.WantOK(b.T, r)
	b.NothingHere(r.Run)
	text := e2e.SiteError(events, "bad")
	for _, want := range c.Says {
		if !strings.Contains(text, want) {
			b.T.Errorf("the site's events say %q; want %q", text, want)
		}
	}
	for _, s := range r.Report.Sites {
		if s.Site == "bad" && !strings.Contains(s.Error, c.Says[0]) {
			b.T.Errorf("the report says %q of the bad site; want %q", s.Error, c.Says[0])
		}
	}
}
