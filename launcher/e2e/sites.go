package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// LocalSite is a sites file with one site on this machine.
const LocalSite = `
[site.here]
url = "local:"
slots = 1
`

// rules are the parsing rules for sites files, with all backends.
var rules = sites.Rules{
	Kind:   func(u *url.URL) gat.Kind { return gat.KindOf(gat.Serving(all.Registry(), u.Scheme)) },
	Serves: func(scheme string) bool { return gat.Serving(all.Registry(), scheme) != nil },
	IsHost: func(string) bool { return false },
}

// WantNoLocalLeftovers is [WantNoLocalLeftovers] for a run that may have been refused before it had a name.
func (b *Bench) WantNoLocalLeftovers(run string) {
	b.T.Helper()
	if run != "" {
		WantNoLocalLeftovers(b.T, run)
	}
}

// WaitForSite returns a script that waits until a site reaches a state, and the event callback that releases
// the script. It keeps a run that succeeds without the site from ending before the site's failure is
// reported.
func (b *Bench) WaitForSite(site string, state record.SiteState) (app string, listener func(record.Event)) {
	b.T.Helper()
	gate := filepath.Join(b.T.TempDir(), "gate")
	app = b.Script(fmt.Sprintf("i=0; while [ ! -e '%s' ] && [ $i -lt 900 ]; do sleep 0.05; i=$((i+1)); done\necho done\n", gate))
	return app, func(e record.Event) {
		if c, ok := e.Data.(record.SiteChanged); ok && c.Site == site && c.State == state {
			if err := os.WriteFile(gate, nil, 0o600); err != nil {
				b.T.Error(err)
			}
		}
	}
}

// BadSite describes a site that must fail, and the expected error.
type BadSite struct {
	Site     string               // text of the sites file; the site must be named "bad"
	Mentions []string             // data that the error must contain, such as a host, a path or a flag
	Class    gat.Class            // the class that the error must have
	Cause    error                // if not nil, an error that the run's error must wrap
	Within   time.Duration        // the time within which the run must fail; 0 means 40 s
	Change   func(*runner.Config) // if not nil, modifies the run's configuration
	Job      workload.Job         // the job to run; by default one trivial worker
}

// WantFailure runs a job on the bad site only. It checks that the run fails in time, with the expected error and
// a hint, and leaves nothing on this machine. It returns the run's error.
func (b *Bench) WantFailure(c BadSite) error {
	b.T.Helper()
	if c.Job.App == "" {
		c.Job = workload.Job{App: b.Script("echo never\n"), Workers: 1}
	}
	buildPilot(b.Sites(c.Site))
	began := time.Now()
	r, events := b.Run(c.Job, c.Site, c.Change)
	took := time.Since(began)
	b.WantNoLocalLeftovers(r.Run)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites {
		b.T.Errorf("outcome %q, exit %d; want sites, 3", r.Outcome, r.Exit)
	}
	if r.Err == nil {
		b.T.Fatal("the run has no error")
	}
	WantError(b.T, r.Err, append([]string{"site bad"}, c.Mentions...)...)
	if got := gat.ClassOf(r.Err); got != c.Class {
		b.T.Errorf("error %q has class %v, want %v", r.Err, got, c.Class)
	}
	if c.Cause != nil && !errors.Is(r.Err, c.Cause) {
		b.T.Errorf("error %q does not wrap %q", r.Err, c.Cause)
	}
	if len(hint.Of(r.Err).Hints()) == 0 {
		b.T.Errorf("error %q has no hint", r.Err)
	}
	if !strings.Contains(SiteError(events, "bad"), c.Mentions[0]) {
		b.T.Errorf("the site's events report %q, want them to contain %q", SiteError(events, "bad"), c.Mentions[0])
	}
	limit := c.Within
	if limit == 0 {
		limit = 40 * time.Second // hosts and tests share few cores
	}
	limit = load.Stretch(limit)
	if took > limit {
		b.T.Errorf("the run took %v to fail, want less than %v", took, limit)
	}
	return r.Err
}

// Numbers returns the decimal numbers in a message, in order.
func Numbers(message string) []int {
	var numbers []int
	for _, digits := range regexp.MustCompile(`\d+`).FindAllString(message, -1) {
		n, _ := strconv.Atoi(digits)
		numbers = append(numbers, n)
	}
	return numbers
}

// AddListener makes o send its events to see as well.
func AddListener(o *runner.Config, listener func(record.Event)) {
	first := o.Events
	o.Events = func(e record.Event) { first(e); listener(e) }
}

// SiteError returns all errors, warnings and worker failure reasons of a site in events, one per line.
func SiteError(events []record.Event, site string) string {
	var texts []string
	for _, e := range events {
		switch d := e.Data.(type) {
		case record.SiteChanged:
			if d.Site == site && d.Error != "" {
				texts = append(texts, d.Error)
			}
		case record.Warned:
			if d.Site == site {
				texts = append(texts, format.WithHints(d.Text, d.Hints))
			}
		case record.WorkerChanged:
			if d.Site == site && d.Reason != "" {
				texts = append(texts, format.WithHints(d.Reason, d.Hints))
			}
		}
	}
	return strings.Join(texts, "\n")
}

// WantError fails the test unless the error's text contains all the parts.
func WantError(t testing.TB, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("got no error, want one that contains %q", parts)
		return
	}
	for _, p := range parts {
		if !strings.Contains(err.Error(), p) {
			t.Errorf("got error %q, want it to contain %q", err, p)
		}
	}
}

// OnHost runs a shell script as root on a host, and returns its output.
func OnHost(t testing.TB, h *testbed.Host, script string, args ...string) string {
	t.Helper()
	return OnHostAs(t, h, "root", script, args...)
}

// OnHostAs runs a shell script as the given user on a host, and returns its output.
func OnHostAs(t testing.TB, h *testbed.Host, user, script string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := h.ExecAs(ctx, user, append([]string{"/bin/sh", "-c", script, "sh"}, args...)...)
	if err != nil {
		t.Fatalf("%s on %s: %v", script, h.Name, err)
	}
	return string(out)
}

// BadURL returns a sites file with one site, "bad", at the given URL.
func BadURL(url string) string { return fmt.Sprintf("[site.bad]\nurl = %q\nslots = 1\n", url) }

// CommandLineSite returns the site that results from giving a host and values of --set on the command line.
func (b *Bench) CommandLineSite(h *testbed.Host, settings ...string) *sites.Site {
	b.T.Helper()
	return b.TypedSite(h.User+"@"+h.Addr, settings...)
}

// TypedSite returns the site that results from --site with a URL or host, and from values of --set.
func (b *Bench) TypedSite(address string, settings ...string) *sites.Site {
	b.T.Helper()
	list, err := sites.Choose(rules, b.Dir, "", []string{address}, settings...)
	if err != nil {
		b.T.Fatal(err)
	}
	return list[0]
}
