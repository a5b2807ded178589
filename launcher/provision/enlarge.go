package provision

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A session whose size the user has not chosen has one pilot at each queue and cloud. While a sweep runs, such a site is
// sized as for a run of that sweep. Hosts need no such rule, because every job gets all their pilots.

// An obstacle is the reason why a site of a session adds no pilots for a job.
type obstacle int

const (
	noObstacle     obstacle = iota
	notApplicable           // the job is no sweep in a session, or the size of the site never depends on the job
	chosenPilots            // the user has set the site's number of pilots
	chosenWorkers           // the user has set the session's number of workers
	otherResources          // the site's choice of nodes or instance types does not suit the sweep
)

// obstacleAt returns what keeps a site from adding pilots for a job.
func (c *Config) obstacleAt(site *sites.Site, job sites.Needs) obstacle {
	traits := TraitsOf(site)
	isSweepInSession := job.MayEnlarge && c.Idle > 0
	isElastic := traits.Scheduler != "" || traits.Paid
	switch {
	case !isSweepInSession || !isElastic:
		return notApplicable
	case site.Pilots > 0:
		return chosenPilots
	case !c.Grows:
		return chosenWorkers
	case !usesSameNodes(c.Needs, job), traits.Paid && exceeds(job, c.Needs):
		return otherResources
	}
	return noObstacle
}

// usesSameNodes reports whether the queue and the options that were chosen for a session also suit a sweep.
func usesSameNodes(session, sweep sites.Needs) bool {
	return sweep.GPUs == session.GPUs && !sweep.PerWorker().Exclusive
}

// exceeds reports whether a worker of a sweep needs more than one of its session does.
func exceeds(sweep, session sites.Needs) bool {
	needsMoreBytes := sweep.Memory > session.Memory || sweep.Disk > session.Disk
	return needsMoreBytes || sweep.Cores > max(1, session.Cores)
}

// Enlarges reports whether the site adds pilots to its session for a job.
func (s *Site) Enlarges(job sites.Needs) bool {
	return !s.request.HubOnly && s.cfg.obstacleAt(s.owner.withCount(s.config), job) == noObstacle
}

// GrowsOnlyForSweeps reports whether the session's own pilot is up, so that the site's next pilots are all added for sweeps.
func (s *Site) GrowsOnlyForSweeps() bool { return s.onlyAdds.Load() }

// addedNeeds returns the needs for which a session adds pilots. A task gets at least the memory and disk that it would have
// on the session's own pilots. The directives of a job script do not apply to the pilots of a session.
func addedNeeds(session, sweep sites.Needs) sites.Needs {
	sweep.Memory = cmp.Or(sweep.Memory, session.Memory)
	sweep.Disk = cmp.Or(sweep.Disk, session.Disk)
	sweep.Script = nil
	return sweep
}

// NeedsAfterTakeOver returns the needs for which a killed session of the given size has requested the pilots of a job.
func NeedsAfterTakeOver(size sites.Size, job sites.Needs) sites.Needs {
	session := sites.SessionNeeds(size)
	mayHaveGrown := size.Workers == 0 && job.MayEnlarge
	if !mayHaveGrown || !usesSameNodes(session, job) {
		return session
	}
	return addedNeeds(session, job)
}

// RequestsFor is like [Provisioner.Requests], with the size of a run of its own at each queue that a sweep enlarges.
func (p *Provisioner) RequestsFor(job sites.Needs) []sites.PilotRequest {
	requests := slices.Clone(p.Requests())
	for i, r := range requests {
		if r.Scheduled && p.cfg.obstacleAt(p.withCount(r.Site), job) == noObstacle {
			requests[i] = Requests([]*sites.Site{r.Site}, addedNeeds(p.cfg.Needs, job))[0]
		}
	}
	return requests
}

// Enlarge sizes the sites of a session that grows for its present jobs. Call it before a new job may fail for lack of pilots.
func (p *Provisioner) Enlarge() {
	if !p.cfg.Grows {
		return
	}
	for _, s := range p.Sites() {
		s.UpdateLimit()
	}
	p.awaitSteps()
}

// SizeNote returns one line that says why a sweep gets fewer pilots in this session than it could use. It is about the first
// such site that the sweep allows, and is empty if there is none.
func (p *Provisioner) SizeNote(job sites.Needs, allows func(site string) bool) string {
	for _, s := range p.Sites() {
		pilots, each, _ := s.Asked(job)
		room := max(pilots*each, s.request.Count())
		if !allows(s.Name()) || job.Workers <= room {
			continue
		}

		text := fmt.Sprintf("the sweep gets no more pilots at %s, because ", s.Name())
		config := p.withCount(s.config)
		switch p.cfg.obstacleAt(config, job) {
		case chosenPilots:
			return hint.Add(text+fmt.Sprintf("the session has pilots=%d there", config.Pilots), "for more, raise that setting and add --new")
		case chosenWorkers:
			if job.Workers > p.cfg.Needs.Workers {
				return hint.Add(text+fmt.Sprintf("the session was started with -n %d", p.cfg.Needs.Workers), "for more, add --new, or omit -n from zorilla up")
			}
		case otherResources:
			return hint.Add(text+"the session has chosen its machines there for other resources", "for more, add --new")
		case noObstacle, notApplicable: // the session does not limit the sweep at this site, so no note is needed
		}
	}
	return ""
}

// largestRequest returns the size to which sweeps may enlarge a cloud.
func (s *Site) largestRequest() sites.PilotRequest {
	sweep := s.cfg.Needs
	sweep.MayEnlarge = true
	sweep.Elastic = true
	sweep.Workers = max(1, MaxElasticCores/max(1, sweep.Cores))
	if !s.Enlarges(sweep) {
		return s.request
	}
	return sizePilots(s.config, sizing{Needs: sweep})
}

// A sweepGroup is the sum of those sweeps of a session that can use the same pilots. They share one site's default limit.
type sweepGroup struct {
	needs             sites.Needs
	jobs              []wire.JobID
	unplaced, waiting int // see [Workload]
}

// workerSize returns the resources that decide on which pilots a job's workers fit.
func workerSize(job sites.Needs) sites.Resources {
	size := job.Resources
	size.Cores = max(1, size.Cores)
	size.Walltime = 0
	return size
}

// workersOn returns how many workers of a job fit on a pilot when all its slots are free.
func workersOn(p wire.Peer, job sites.Needs) int {
	slots, fits := flood.PerWorker(&p.Offer, new(job.PerWorker()))
	if !fits {
		return 0
	}
	return int(p.Offer.Slots) / max(1, slots)
}

// sweepGroups returns the sweeps that enlarge the site, oldest first.
func (s *Site) sweepGroups() []sweepGroup {
	groups, _ := s.groupLoads()
	return groups
}

// groupLoads is like [Site.sweepGroups], and also returns the other jobs that wait for slots.
func (s *Site) groupLoads() (groups []sweepGroup, others []sites.Needs) {
	if !s.cfg.Grows {
		return nil, nil
	}

	for _, load := range s.deps.Demand.Loads(s.Name()) {
		if !load.Needs.MayEnlarge {
			if load.Unplaced > 0 {
				others = append(others, load.Needs)
			}
			continue
		}

		needs := addedNeeds(s.cfg.Needs, load.Needs)
		if s.Paid() {
			needs.Resources = s.cfg.Needs.Resources // the instance types were chosen for these
		}
		i := slices.IndexFunc(groups, func(g sweepGroup) bool { return workerSize(g.needs) == workerSize(needs) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, sweepGroup{needs: needs})
		} else {
			groups[i].needs.Workers += needs.Workers
			groups[i].needs.Tasks += needs.Tasks
		}

		g := &groups[i]
		g.jobs = append(g.jobs, load.Job)
		g.unplaced += load.Unplaced
		g.waiting += load.Waiting
	}
	return groups, others
}
