package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/hub"
)

// managers is the launcher's state for the hubs that would manage its job while the launcher is away.
type managers struct {
	mu       sync.Mutex
	packages map[string][]hub.Packages // by site: the package sets served to its pilots
	sites    map[string]*readiness
}

// readiness is what is known about a site's ability to continue a job without the launcher.
type readiness struct {
	answered bool             // the site's hub has reported on its files
	problem  string           // why the hub lacks files; empty if it has all
	cached   bool             // the hub was asked to cache the files when it reported
	caches   bool             // it is asked to now
	coverage job.Coverage     // always Covered for a sweep
	reported record.EventData // the event that the user has last seen about the site
}

// managed reports whether some site can continue the job while this machine is offline. That excludes jobs whose
// workers depend on this machine from the start: those of the Python pool and of Zorilla's sbatch.
func (j *jobRun) managed() bool {
	needsLauncher := j.job.Channel != "" || j.job.Submitted() || j.job.Workers > wire.MaxManagedRanks
	if j.sweep == nil && needsLauncher {
		return false
	}
	return slices.ContainsFunc(j.cfg.Sites, func(site *sites.Site) bool { return provision.TraitsOf(site).Managed })
}

// maxSitePackages is the maximum number of package sets that a hub gets.
const maxSitePackages = 16

// served records a package set that was served to a pilot of the site.
func (m *managers) served(site string, p hub.Packages) {
	m.mu.Lock()
	defer m.mu.Unlock()
	same := func(old hub.Packages) bool { return old.Wanted.Same(&p.Wanted) }
	if m.packages == nil {
		m.packages = make(map[string][]hub.Packages)
	}
	if list := m.packages[site]; len(list) < maxSitePackages && !slices.ContainsFunc(list, same) {
		m.packages[site] = append(list, p)
	}
}

// serveManagerFiles answers a hub's query for the file sets that the hub must cache to manage a job.
func (r *Runner) serveManagerFiles(ctx context.Context, from transport.Peer, q *hub.Query) *hub.Answer {
	var answer hub.Answer
	err := errors.New("this node is not a manager of the job")
	if queryNode(ctx, r.agent, func(n *core.Node) bool { return n.MayRead(q.Job, from.ID) }) {
		r.jobs.with(ctx, q.Job, func(ctx context.Context, j *jobRun) {
			answer, err = j.answerHub(ctx, from.Site, q)
		})
	}
	if err != nil {
		return &hub.Answer{Error: wire.Text(err.Error())}
	}
	return &answer
}

func (j *jobRun) answerHub(ctx context.Context, site string, q *hub.Query) (a hub.Answer, err error) {
	s := j.sweep
	switch {
	case len(q.Tasks) > 0:
		var p core.InputRequest
		for _, i := range q.Tasks {
			if s == nil || int(i) >= s.tasks.Count() || !s.hasOwnInputs() {
				return a, fmt.Errorf("task %d has no input files", i)
			}
			p.Batch.Ranges = append(p.Batch.Ranges, wire.Range{First: i, Count: 1})
		}
		a.Inputs, err = s.prepare(ctx, p)
	case q.Platform != "":
		a.Packages, err = j.packagesForHub(ctx, site, q)
	default:
		j.gang.awaitSaved(ctx) // the user may switch the machine off as soon as the site is reported as ready
		j.updateReadiness(site, func(r *readiness) { r.answered, r.cached, r.problem = true, q.Cached, wire.Text(q.Trouble) })
	}
	return a, err
}

// packagesForHub returns the package sets that the pilots of a site have requested. For a layer that no
// pilot has requested yet, it assumes that the site's hosts are like the hub's.
func (j *jobRun) packagesForHub(ctx context.Context, site string, q *hub.Query) ([]hub.Packages, error) {
	j.managers.mu.Lock()
	list := slices.Clone(j.managers.packages[site])
	j.managers.mu.Unlock()
	var guesses []wire.PackagesWanted
	for _, layer := range j.job.Packages.UsedAt(site).ToInstall() {
		guesses = append(guesses, wire.PackagesWanted{Layer: layer.Name, Platform: q.Platform})
	}
	// A hub does not run the setup commands, which may provide the items that its host lacks.
	if !slices.ContainsFunc(j.cfg.Sites, func(s *sites.Site) bool { return s.Name == site && len(s.Setup) > 0 }) {
		guesses = append(guesses, q.Fallbacks...)
	}
	for _, want := range guesses {
		if slices.ContainsFunc(list, func(p hub.Packages) bool { return p.Wanted.Layer == want.Layer }) {
			continue
		}
		set, err := j.packageSet(ctx, site, &want)
		if err != nil && len(want.Lacks) > 0 {
			continue // the site's compute hosts may not need the fallback
		}
		if err != nil {
			return nil, err
		}
		list = append(list, hub.Packages{Wanted: want, Set: set})
	}
	return list, nil
}

// updateReadiness changes what is known about a site, and tells the user if that changes what will happen there while
// this machine is offline.
func (j *jobRun) updateReadiness(site string, change func(*readiness)) {
	lease := j.session.Terms(site, j.demand).Lease
	m := &j.managers
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.sites == nil {
		m.sites = make(map[string]*readiness)
	}
	r := m.sites[site]
	if r == nil {
		r = new(readiness)
		m.sites[site] = r
	}
	change(r)
	if r.answered {
		j.noteBegun()
	}
	if j.sweep != nil {
		r.coverage = job.Covered
	}
	if !r.answered || r.caches && !r.cached || r.coverage == job.Unused || j.over() {
		return
	}

	var event record.EventData
	switch {
	case r.problem != "":
		event = record.Warned{Site: site, Text: "the site cannot start workers while this machine is offline, because its hub lacks files: " + r.problem}
	case r.coverage == job.Isolated:
		event = record.Noted{Site: site, Text: "the site does not reach the job's other sites without this machine; while this machine is offline, running workers continue, but others may have to wait"}
	default:
		event = record.Noted{Site: site, Text: fmt.Sprintf("the site can now continue for %s without this machine%s", format.FormatDuration(lease), j.exceptions())}
	}
	if event != r.reported {
		r.reported = event
		j.events.Emit(event)
	}
}

// exceptions lists the features of a job that do not work while this machine is offline, as the end of a sentence.
func (j *jobRun) exceptions() string {
	var list []string
	if j.sweep == nil && len(j.job.Checkpoint) > 0 {
		list = append(list, "a lost worker waits for its checkpoint")
	}
	if len(j.job.ReversePorts) > 0 {
		list = append(list, "the ports of --share do not answer")
	}
	if len(list) == 0 {
		return ""
	}
	return ", except that " + strings.Join(list, " and ")
}
