package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/packages"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging"
)

// PlanRun describes what [Run] would do. It changes nothing, and reads only the application, its inputs,
// and pilot binaries that are already available. An invalid job or option is an error, as in a run. Too
// little capacity at the sites is not an error; see [provision.Plan.Capacity].
func PlanRun(ctx context.Context, cfg Config, job workload.Job, opts Options) (*provision.Plan, error) {
	cfg.jobWalltime = job.Walltime
	id := session.NewID()
	j := newJobRun(&cfg, string(id), string(id), job, opts)
	if err := checkProcessLimits(); err != nil {
		return nil, err
	}
	if err := j.check(); err != nil {
		return nil, err
	}

	pilots := dedicatedPilots(j)
	adapter := inputs.NewAdapter(&j.job, "")
	set, err := staging.Build(ctx, inputs.List(&j.job, j.app), staging.BuildOptions{Exclude: job.Project.LeavesOut, Adapt: adapter.Common})
	if err != nil {
		return nil, err
	}

	p := &provision.Plan{
		App:      record.PublicLine(cmp.Or(job.Name, job.App)),
		Kind:     j.app.Kind.String(),
		Workers:  j.job.Workers,
		Min:      j.job.Min,
		Inputs:   set.Size(),
		Copies:   inputs.CopiedSize(&j.job, set),
		InPlace:  job.InPlace,
		OnEnd:    job.OnEnd != "",
		Capacity: sites.CapacityOf(j.job.Needs(), provision.Requests(cfg.Sites, pilots.Needs)),
	}
	p.InputsSummary, _ = j.describeInputs()
	j.plan.Describe(p)

	corrections := adapter.Report()
	p.Notes = slices.Concat(job.Remarks, corrections.Notes, corrections.Warnings)
	if job.Project != nil && job.Project.Contents.Added() != "" {
		p.Notes = append(p.Notes, job.Project.Contents.Added())
	}
	if job.Script != nil {
		p.Kind = "job script"
		p.Directives = job.Script.Directives
	}
	if job.MaxMemory > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("tasks start with %s of memory; those that run out of it are repeated with twice as much, up to %s",
			bytesize.FormatPrecise(job.Memory), bytesize.FormatPrecise(job.MaxMemory)))
	}
	if job.HasSiteOut() {
		p.Notes = append(p.Notes, fmt.Sprintf("the results go to %v; this machine gets the logs, and the files that match --return", job.SiteOut))
	}
	if job.GPUModel != "" {
		p.Notes = append(p.Notes, "pilots use only GPUs of model "+job.GPUModel)
	}
	if job.Once != nil {
		p.Notes = append(p.Notes, "the command runs once, in worker 0, and starts processes in the others")
	}
	for _, port := range job.ReversePorts {
		p.Notes = append(p.Notes, fmt.Sprintf("each worker can reach port %d of this machine at localhost", port))
	}
	for _, in := range job.Inputs {
		if in.IsRemote() && !in.IsImage() {
			p.Notes = append(p.Notes, "the input "+in.Dst+" is not on this machine, and its size is not counted")
		}
	}

	for _, n := range provision.SizeNotes(cfg.Sites, pilots.Needs) {
		if n.Site == "" {
			p.Notes = append(p.Notes, n.Text)
		}
	}
	p.Notes = append(p.Notes, planSandboxes(&j.job, cfg.Sites)...)
	if job.Guests {
		p.Notes = append(p.Notes, planGuests(j.mayGetGuests(provision.Requests(cfg.Sites, pilots.Needs))))
	}
	if n := network(&j.job, cfg.Sites); n != "" {
		p.Notes = append(p.Notes, describeNetwork(&j.job, n))
	}

	for _, text := range append(j.job.Warnings, inputs.Warnings(&j.job, set, j.mayRunElsewhere())...) {
		p.Notes = append(p.Notes, "warning: "+text)
	}
	layers, warnings := packages.Plan(ctx, j.job.Packages, cfg.Sites)
	for _, text := range warnings {
		p.Notes = append(p.Notes, "warning: "+text)
	}

	p.MaxWorkers, p.AllKnown = p.Capacity.Workers()
	finder := binary.New(binary.Options{Pilot: cfg.Pilot, Self: cfg.SelfPilot, Go: "none"})
	defer finder.Close()
	pilotBinary, err := finder.Find(ctx, "linux/amd64")
	if err == nil {
		p.Pilot = pilotBinary.Size
	} else if _, ok := errors.AsType[*binary.NotFoundError](err); !ok {
		return nil, err
	}

	planOpts := provision.PlanOptions{Backends: cfg.Backends, Cloud: pilots.Cloud, BinarySize: p.Pilot, Walltime: j.job.Walltime}
	planOpts.Packages = func(site *sites.Site) []provision.PackagesPlan { return layers[site.Name] }
	settings := pilots.ProvisionConfig(id, cfg.Settings, cfg.leases())
	if cfg.Listen != "" {
		p.Notes = append(p.Notes, provision.DescribeListen(cfg.Listen))
	}
	p.Sites, p.Scripts, err = provision.Describe(settings, cfg.Sites, planOpts)
	if err != nil {
		return nil, err
	}

	for i, site := range p.Sites {
		if c := &p.Capacity.Sites[i]; site.Pilots < c.Pilots { // a cloud rents fewer instances than it may
			c.Workers = c.Workers / c.Pilots * site.Pilots
			c.Pilots = site.Pilots
		}
	}
	return p, nil
}

// planGuests returns the note of a plan for a job that may run at guests.
func planGuests(canJoin bool) string {
	if !canJoin {
		return "warning: " + noPublicHub()
	}
	return "the job also runs at the guests that join with zorilla invite; their slots are not counted here"
}
