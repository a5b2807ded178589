package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
)

// defaultWheelPlatform is the platform assumed for a remote site until its pilots report theirs.
const defaultWheelPlatform = "manylinux_2_28_x86_64"

// packageSets holds a job's packages as file sets for pilots to fetch, one set for each platform.
type packageSets struct {
	mu       sync.Mutex // held while a set is built
	sets     map[string]staging.Name
	reported bool
}

// preparePackages prepares the job's packages for the expected platforms, so that errors appear early and
// the packages are on this machine when the first pilot requests them. It returns an error only if all
// platforms fail.
func (j *jobRun) preparePackages(ctx context.Context) error {
	if j.job.Packages == nil {
		return nil
	}
	wanted := make(map[string]bool)
	for _, site := range j.cfg.Sites {
		wanted[platformOf(site)] = true
	}
	var errs []error
	for _, platform := range slices.Sorted(maps.Keys(wanted)) {
		set, err := j.job.Packages.Prepare(ctx, platform, nil, j.reportPackageStep)
		if err != nil {
			errs = append(errs, fmt.Errorf("packages: %w", err))
			continue
		}
		j.reportPackages(set)
	}
	if len(errs) == len(wanted) {
		return &usageError{errors.Join(errs...)}
	}
	for _, err := range errs { // only warn, because sites with other platforms can still run workers
		j.events.Emit(record.Warned{Text: format.OneLine(err)})
	}
	return nil
}

// describePackages returns a phrase that describes the job's packages. If they are already on this machine,
// the phrase includes their size, and reportPackages emits nothing later.
func (j *jobRun) describePackages() string {
	if j.job.Packages == nil {
		return ""
	}
	text := j.job.Packages.String()
	if set := j.job.Packages.Ready(platformOf(j.cfg.Sites[0])); set != nil {
		j.packed.reported = true
		text += ", " + bytesize.Format(set.Bytes)
	}
	return text
}

func (j *jobRun) reportPackageStep(doing string) {
	j.events.Emit(record.PackagesFound{From: j.job.Packages.From(), Step: doing})
}

// reportPackages emits an event with the source and size of the packages, at most once for the job.
func (j *jobRun) reportPackages(set *packages.Set) {
	j.packed.mu.Lock()
	defer j.packed.mu.Unlock()
	if !j.packed.reported {
		j.packed.reported = true
		j.events.Emit(record.PackagesFound{From: j.job.Packages.From(), Bytes: set.Bytes})
	}
}

// packageSet returns the name of the file set with the requested packages. It builds and offers the set on
// the first request.
func (j *jobRun) packageSet(ctx context.Context, want *wire.PackagesWanted) (staging.Name, error) {
	key := fmt.Sprintf("%s %q", want.Platform, want.Lacks)
	j.packed.mu.Lock()
	defer j.packed.mu.Unlock()
	if name, ok := j.packed.sets[key]; ok {
		return name, nil
	}
	made, err := j.job.Packages.Prepare(ctx, want.Platform, want.Lacks, j.reportPackageStep)
	if err != nil {
		return staging.Name{}, err
	}
	inputs := make([]staging.Input, len(made.Files))
	for i, f := range made.Files {
		inputs[i] = staging.Input{Src: f.Src, Dst: f.Dst}
	}
	step := progress.Start(ctx, "reading packages", 0)
	set, err := staging.Build(ctx, inputs, staging.BuildOptions{Digests: j.digests(), Progress: step.Add})
	step.End()
	if err != nil {
		return staging.Name{}, err
	}
	j.agent.Offer(j.jobID, set.Set)
	if j.packed.sets == nil {
		j.packed.sets = make(map[string]staging.Name)
	}
	j.packed.sets[key] = set.Name()
	return set.Name(), nil
}

// waitEvery is the interval between "wait" replies to a pilot while its file set is built.
const waitEvery = 10 * time.Second

// servePackages sends a pilot the name of the file set that holds a job's packages for the pilot's
// platform.
func (r *Runner) servePackages(ctx context.Context, st *transport.Stream, want *wire.PackagesWanted) {
	shared := false
	if err := r.agent.Call(ctx, func(_ time.Duration, n *core.Node) { shared = n.MayRead(want.Job, st.Peer().ID) }); err != nil {
		return
	}
	j := r.jobs.get(want.Job)
	if j == nil || !shared || j.job.Packages == nil {
		transport.Reply(st, &wire.Packages{Error: "the job has no packages for this node"})
		return
	}
	answerWithSet(ctx, st, func() (staging.Name, error) {
		name, err := j.packageSet(j.work, want)
		if err != nil {
			return name, cmp.Or(context.Cause(j.work), err)
		}
		j.managers.served(st.Peer().Site, hub.Packages{Wanted: *want, Set: name})
		return name, nil
	})
}

// answerWithSet calls build and replies with the name of the file set, or with the error. Until build
// returns, it sends a "wait" reply every waitEvery.
func answerWithSet(ctx context.Context, st *transport.Stream, build func() (staging.Name, error)) {
	answer := make(chan *wire.Packages, 1)
	go func() {
		name, err := build()
		a := &wire.Packages{Root: name.Root, Times: name.Times}
		if err != nil {
			a = &wire.Packages{Error: wire.Text(err.Error())}
		}
		answer <- a
	}()
	tick := time.NewTicker(waitEvery)
	defer tick.Stop()
	for {
		var a *wire.Packages
		select {
		case a = <-answer:
		case <-tick.C:
			a = &wire.Packages{Wait: true}
		case <-ctx.Done():
			return
		}
		if !transport.Reply(st, a) || !a.Wait {
			return
		}
	}
}

// planPackages describes the packages that would be sent to a site.
func planPackages(ctx context.Context, p *packages.Packages, site *sites.Site) *provision.PackagesPlan {
	plan := &provision.PackagesPlan{From: p.From()}
	var err error
	if plan.Bytes, err = p.Plan(ctx, platformOf(site)); err != nil {
		plan.Error = format.OneLine(err)
	}
	return plan
}

// platformOf returns the platform assumed for a site until its pilots report theirs.
func platformOf(site *sites.Site) string {
	if !provision.IsRemote(site) {
		return packages.LocalPlatform()
	}
	return defaultWheelPlatform
}
