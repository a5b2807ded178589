package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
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

// managers is the launcher's state for the hubs that would manage its sweep while the launcher is offline.
type managers struct {
	mu       sync.Mutex
	packages map[string][]hub.Packages // by site: the package sets served to its pilots
	ready    map[string]bool           // by site: whether the site was last reported as able to continue the sweep without the launcher
}

// maxSitePackages is the maximum number of package sets that a hub gets.
const maxSitePackages = 16

// managed reports whether some site can continue the sweep while this machine is offline.
func (s *sweepRun) managed() bool {
	return slices.ContainsFunc(s.j.cfg.Sites, func(site *sites.Site) bool { return provision.TraitsOf(site).Managed })
}

// manage sets in spec the conditions under which sites may continue the sweep while the launcher is
// offline. If another launcher can take the sweep over, it also saves the state that this launcher's
// successor could not derive from the command.
func (s *sweepRun) manage(spec *job.Spec) error {
	j := s.j
	if s.managed() {
		spec.Managers = func(site string) job.Terms { return j.session.Terms(site, j.demand) }
	}
	if !s.resumable() {
		return nil
	}
	keys := j.keys
	spec.Epoch = keys.Epoch
	if !isLaterPass(j) {
		spec.Sweep.Earlier = j.session.EarlierSites()
	}
	if !j.job.Resume {
		command, err := j.encodeSaved()
		if err != nil {
			return err
		}
		return keys.Add(j.name, record.SavedSweep{
			Job:      j.jobID,
			Env:      j.job.Env,
			Stdin:    j.job.Stdin,
			Packages: j.job.Packages.Digest(),
			Command:  command,
			Secret:   j.secret,
		})
	}
	if keys.Sweeps[j.name].Packages != j.job.Packages.Digest() {
		j.events.Emit(record.Warned{Text: "the packages have changed since the run began, and new pilots will get the new versions"})
	}
	return nil
}

// resumable reports whether another launcher could take the sweep over.
func (s *sweepRun) resumable() bool { return s.j.keys != nil && s.managed() && !s.j.job.Unlisted }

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

// serveManagerFiles answers a hub's query for the file sets that the hub must cache to manage a sweep.
func (r *Runner) serveManagerFiles(ctx context.Context, from transport.Peer, q *hub.Query) *hub.Answer {
	var answer hub.Answer
	err := errors.New("this node is not a manager of the job")
	if queryNode(ctx, r.agent, func(n *core.Node) bool { return n.MayRead(q.Job, from.ID) }) {
		r.jobs.with(ctx, q.Job, func(ctx context.Context, j *jobRun) {
			if j.sweep != nil {
				answer, err = j.sweep.answerHub(ctx, from.Site, q)
			}
		})
	}
	if err != nil {
		return &hub.Answer{Error: wire.Text(err.Error())}
	}
	return &answer
}

func (s *sweepRun) answerHub(ctx context.Context, site string, q *hub.Query) (a hub.Answer, err error) {
	j := s.j
	switch {
	case len(q.Tasks) > 0:
		var p core.InputRequest
		for _, i := range q.Tasks {
			if int(i) >= s.tasks.Count() || !s.hasOwnInputs() {
				return a, fmt.Errorf("task %d has no input files", i)
			}
			p.Batch.Ranges = append(p.Batch.Ranges, wire.Range{First: i, Count: 1})
		}
		a.Inputs, err = s.prepare(ctx, p)
	case q.Platform != "":
		a.Packages, err = j.packagesForHub(ctx, site, q)
	default:
		s.reportManagerState(site, wire.Text(q.Trouble))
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

// reportManagerState emits an event when a site becomes able or unable to continue without this machine. An
// empty problem means that the site is able to continue.
func (s *sweepRun) reportManagerState(site, problem string) {
	j := s.j
	m := &j.managers
	m.mu.Lock()
	defer m.mu.Unlock()
	if was, reported := m.ready[site]; reported && was == (problem == "") || j.over() {
		return
	}
	if m.ready == nil {
		m.ready = make(map[string]bool)
	}
	m.ready[site] = problem == ""
	if m.ready[site] {
		j.events.Emit(record.Noted{Site: site, Text: fmt.Sprintf("the site can now continue for %s without this machine", format.FormatDuration(j.session.Terms(site, j.demand).Lease))})
	} else {
		j.events.Emit(record.Warned{Site: site, Text: "the site cannot run all its tasks while this machine is offline, because its hub lacks files: " + problem})
	}
}
