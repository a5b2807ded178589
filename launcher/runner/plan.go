package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging"
)

// copies is how much of the inputs each worker has of its own.
func (j *jobRun) copies(set *staging.Built) (n int64) {
	shared := j.readOnlyInputs()
	for f := range set.All() {
		if !slices.ContainsFunc(shared, func(at string) bool { return f.Path == at || strings.HasPrefix(f.Path, at+"/") }) {
			n += f.Size
		}
	}
	return n
}

// PlanRun says what [Run] would do. It only reads: the application, its inputs, and
// pilot binaries that are at hand. What is wrong with the job or the options is
// an error, as in a run; that the sites have too little room is not, see
// [provision.Plan.Capacity].
func PlanRun(ctx context.Context, cfg Config, job workload.Job, opts Options) (*provision.Plan, error) {
	id := session.NewID()
	j := newJobRun(&cfg, string(id), string(id), job, opts)
	if err := j.checkWithLimits(); err != nil {
		return nil, err
	}
	needs, leases := j.job.Needs(), cfg.leases()
	notes := cfg.sizeSites(&needs)
	set, err := staging.Build(ctx, j.inputs(), staging.BuildOptions{LeaveOut: job.Project.LeavesOut})
	if err != nil {
		return nil, err
	}
	p := &provision.Plan{App: cmp.Or(job.Name, job.App), Kind: j.app.Kind.String(), Workers: j.job.Workers, Min: j.job.Min, Inputs: set.Size(), Copies: j.copies(set), Takes: j.takes(),
		InPlace: job.InPlace, OnEnd: job.OnEnd != "",
		Capacity: sites.CapacityOf(j.job.Wanted(), cfg.Sites, nil)}
	if j.sweep != nil {
		p.Tasks, p.First = j.sweep.tasks.Count(), j.sweep.first(0)
	}
	if p.Notes = job.Remarks; job.Script != nil {
		p.Kind, p.Directives = "job script", job.Script.Directives
	}
	if job.Once != nil {
		p.Notes = append(p.Notes, "the command runs once, in worker 0, and starts processes in the others")
	}
	for _, port := range job.ReversePorts {
		p.Notes = append(p.Notes, fmt.Sprintf("port %d of this machine is at localhost of each worker", port))
	}
	for _, in := range job.Inputs {
		if in.Away() {
			p.Notes = append(p.Notes, "the input "+in.Dst+" is not on this machine, and its size is not counted")
		}
	}
	for _, n := range notes {
		if n.Site == "" {
			p.Notes = append(p.Notes, n.Text)
		}
	}
	if n := network(&j.job, len(cfg.Sites)); n != "" {
		p.Notes = append(p.Notes, describeNetwork(&j.job, n))
	}
	for _, text := range append(j.job.Warnings, j.inputWarnings(set)...) {
		p.Notes = append(p.Notes, "warning: "+text)
	}
	p.Room, p.AllKnown = p.Capacity.Workers()
	finder := binary.New(binary.Options{Pilot: cfg.Pilot, Go: "none"})
	defer finder.Close()
	pilotBinary, err := finder.Find(ctx, "linux/amd64")
	if err == nil {
		p.Pilot = pilotBinary.Size
	} else if _, ok := errors.AsType[*binary.NotFoundError](err); !ok {
		return nil, err
	}
	for _, site := range cfg.Sites {
		sp, err := provision.PlanSite(site, provision.PlanRequest{Session: id, Backends: cfg.Backends, Cloud: j.account(), Pilot: p.Pilot, Walltime: j.job.Walltime, Lease: leases.At(site), Patience: leases.Agent})
		if err = cmp.Or(err, provision.CheckPublicHub(cfg.Sites, site)); err != nil {
			return nil, gat.AtSite(site.Name, err)
		}
		for _, n := range notes {
			if n.Site == site.Name {
				sp.Step("%s", n.Text)
			}
		}
		if len(site.Setup) > 0 {
			sp.Step("before its workers a pilot runs: %s", strings.Join(site.Setup, "; "))
		}
		if job.Packages != nil {
			sp.Packages = planPackages(ctx, job.Packages, site)
			sp.Step("%s", sp.Packages)
		}
		if list := j.programs(); len(list) > 0 && !site.Local() {
			sp.Step("a pilot without %s on its PATH leaves, and says so", strings.Join(list, ", "))
		}
		if mayHaveNetwork(&j.job, len(cfg.Sites)) {
			sp.Step("%s", provision.NotedNetwork(site))
		}
		sp.PublicHubs(site, cfg.Sites)
		p.Sites = append(p.Sites, sp)
	}
	p.Scripts = provision.PlanScripts(cfg.Sites, j.remotePaths())
	return p, nil
}
