package runner

import (
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// requirements returns what a job, whose program is app, requires of a pilot.
func requirements(job *workload.Job, app runtimes.App) wire.Requirements {
	needs := job.Needs().PerWorker()
	needs.Sites = job.Sites
	needs.Guests = job.Guests
	needs.Platforms = platformsOf(app)
	needs.Runtime = app.Kind.String()
	needs.Walltime = max(0, job.Walltime-session.WalltimeMargin)
	if job.Min > 1 {
		needs.Gang = uint32(job.Min)
	}
	return needs
}

// cloudAccount returns the budget for the cloud instances that may be rented for a job.
func cloudAccount(cfg *Config, job *workload.Job, app runtimes.App) *cloud.Account {
	needs := job.Needs()
	needs.Platforms = platformsOf(app)
	return &cloud.Account{Cap: cfg.MaxCost, Job: needs, Lease: cfg.leases().Worker, Trial: cfg.Trial}
}

// platformsOf returns the platforms that an application runs on. Nil means all platforms.
func platformsOf(a runtimes.App) []string {
	if a.OS == "" {
		return nil
	}
	var list []string
	for machine := range strings.SplitSeq(a.Machine, ",") {
		list = append(list, a.OS+"/"+machine)
	}
	return list
}

// requiredPrograms returns the commands that must be on the PATH at the workers' sites. It omits a command that
// the job itself may provide.
func requiredPrograms(job *workload.Job, app runtimes.App) []string {
	if app.Kind != runtimes.Command || job.MayProvide(app.Path) {
		return nil
	}
	return []string{app.Path}
}

// remotePaths returns the paths in a job's command that do not exist on this machine, if the sites have several
// hosts to choose from.
func remotePaths(job *workload.Job, list []*sites.Site) []string {
	if job.Project == nil {
		return nil
	}
	return host.SurveyedPaths(job.Project.Args.SitePaths(), list)
}
