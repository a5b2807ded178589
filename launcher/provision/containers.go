package provision

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// containerKind is a scheduler that runs each pilot in a container, such as Kubernetes. It has no head
// node. The launcher sends the pilot binary and connects by running commands inside the containers; see
// [insideLink].
type containerKind struct{ queueKind }

func (containerKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:      true,
		Scheduler:   site.Kind.Queue,
		MayQueue:    true,
		Deferred:    site.After > 0,
		OnlySubmits: true,
	}
}

func (containerKind) size(r *sites.PilotRequest, job sizing) {
	// Most users may not list the nodes, which are often small. A pod for one worker fits if any pod does.
	job.node.cores = max(1, job.Cores)
	queueKind{}.size(r, job)

	r.Image = cmp.Or(job.Image, r.Site.Image)
	r.Cores = cmp.Or(r.Cores, r.Slots, job.Cores, 1) // without a request, a pilot would offer all cores of its node
	r.Exclusive = false                              // a job script may ask for whole nodes
}

func (containerKind) configure(rec *boot.Record, _ *Config, _ *sites.Site) { rec.Container = true }

func (containerKind) describe(p *sitePlanner) error {
	p.step("connect to the scheduler with %s; the site has no head node", p.logins())
	p.step("%s", DescribeUpload(p.site, p.binaryText()))
	p.step("connect to each pilot by running a command in its container")
	p.mainStep("%s", noHubWarning)
	p.port("%s", directPort)
	p.runs(insideScriptName)
	return describeSubmission(p)
}
