package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging"
)

// PackageSites describes sites for [software.Find].
func PackageSites(list []*sites.Site) (described []software.Site) {
	for _, site := range list {
		described = append(described, software.Site{Name: site.Name, Local: !provision.IsRemote(site), Sandbox: site.Sandbox, With: site.With})
	}
	return described
}

// preparePackages prepares the job's packages for the expected platforms, so that errors appear early and
// the packages are on this machine when the first pilot requests them. It returns an error only if they
// fail for all sites.
func (j *jobRun) preparePackages(ctx context.Context) error {
	j.learnPlatforms(ctx)
	type key struct {
		layer    wire.Digest
		platform string
	}
	results := make(map[key]error)
	var errs []error
	usable := false
	for _, site := range j.cfg.Sites {
		if !j.job.AllowsSite(site.Name) {
			continue
		}
		var failed error
		for _, layer := range j.job.Packages.UsedAt(site.Name).ToInstall() {
			k := key{layer.Name, platformOf(site)}
			if _, tried := results[k]; !tried {
				_, err := j.prepareLayer(ctx, layer, k.platform, nil)
				results[k] = err
				if mayFitAnyway(site, err) {
					delete(results, k)
				} else if err != nil && layer.Image != "" {
					errs = append(errs, fmt.Errorf("image %w", err))
				} else if err != nil {
					errs = append(errs, fmt.Errorf("packages: %w", err))
				}
			}
			failed = results[k]
			if failed != nil {
				break // the site is unusable, so do not download its other layers
			}
		}
		if failed != nil && ctx.Err() == nil && provision.KnownPlatform(site) != "" {
			// Forget the platform, which may be out of date. No pilot would ever correct it, because none starts.
			provision.NotePlatform(site, "")
		}
		usable = usable || failed == nil
	}
	if !usable && len(errs) > 0 {
		return &usageError{errors.Join(errs...)}
	}
	for _, err := range errs { // only warn, because other sites can still run workers
		j.events.Emit(record.Warned{Text: format.OneLine(err)})
	}
	return nil
}

// prepareLayer calls [software.Layer.Prepare], and emits the size of the layer and its warnings once for the
// job.
func (j *jobRun) prepareLayer(ctx context.Context, layer *software.Layer, platform string, lacks []string) (*software.Set, error) {
	set, err := layer.Prepare(ctx, platform, lacks, func(doing string) {
		j.events.Emit(stepEvent(layer, "", doing))
	})
	if err != nil {
		return nil, err
	}
	if !layer.IsFallback() && j.packed.emitted.First(layer.Name.String()) {
		j.events.Emit(foundEvent(layer, set))
	}
	for _, text := range set.Warnings {
		if j.packed.emitted.First(text) {
			j.events.Emit(record.Warned{Text: text})
		}
	}
	return set, nil
}

// describePackages returns a phrase that describes the packages that hosts install. If they are already on
// this machine, the phrase includes their size, and prepareLayer does not report it again.
func (j *jobRun) describePackages() string {
	var phrases []string
	for _, layer := range j.job.Packages.ToInstall() {
		i := slices.IndexFunc(j.cfg.Sites, func(site *sites.Site) bool { return layer.UsedAt(site.Name) })
		if i < 0 || layer.Image != "" { // an image has its own event
			continue
		}
		text := layer.String()
		if set := layer.Ready(platformOf(j.cfg.Sites[i])); set != nil {
			j.packed.emitted.First(layer.Name.String())
			text += ", " + bytesize.Format(set.Bytes)
		}
		phrases = append(phrases, text)
	}
	return strings.Join(phrases, "; ")
}

// packageSet returns the name of the file set with the packages that a pilot or hub of a site requests.
// It builds and offers the set on the first request.
func (j *jobRun) packageSet(ctx context.Context, site string, want *wire.PackagesWanted) (staging.Name, error) {
	layer := j.job.Packages.UsedAt(site).Named(want.Layer)
	if layer == nil {
		return staging.Name{}, errors.New("the job has no such packages for this site")
	}
	return j.packed.get(ctx, site, want, func() (staging.Name, error) { return j.buildPackageSet(ctx, site, layer, want) })
}

// buildPackageSet prepares a layer for the host that a request describes, and offers the files to pilots.
func (j *jobRun) buildPackageSet(ctx context.Context, site string, layer *software.Layer, want *wire.PackagesWanted) (staging.Name, error) {
	made, err := j.prepareLayer(ctx, layer, want.Platform, want.Lacks)
	if err != nil {
		return staging.Name{}, err
	}
	if made.Unfit != "" {
		return staging.Name{}, errors.New(made.Unfit)
	}
	if made.Note != "" && j.packed.emitted.First(made.Note) {
		j.events.Emit(record.PackagesFound{From: layer.From, Site: site, Note: made.Note})
	}
	inputs := make([]staging.Input, len(made.Files))
	for i, f := range made.Files {
		inputs[i] = staging.Input{Src: f.Src, Dst: f.Dst}
	}
	doing := "reading packages"
	if layer.Image != "" {
		doing = "reading the image"
	}
	step := progress.Start(ctx, doing, 0)
	set, err := staging.Build(ctx, inputs, staging.BuildOptions{Digests: j.digests(), Progress: step.Add})
	step.End()
	if err != nil {
		return staging.Name{}, err
	}
	j.agent.Offer(j.jobID, set.Set)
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
	if j == nil || !shared {
		transport.Reply(st, &wire.Packages{Error: "the job has no packages for this node"})
		return
	}
	answerWithSet(ctx, st, func() (staging.Name, error) {
		site := st.Peer().Site
		set, err := j.packageSet(j.work, site, want)
		if err != nil {
			return staging.Name{}, cmp.Or(context.Cause(j.work), err)
		}
		j.managers.served(site, hub.Packages{Wanted: *want, Set: set})
		if layer := j.job.Packages.UsedAt(site).Named(want.Layer); !layer.IsFallback() { // a fallback has its own note
			j.installing(site, layer)
		}
		return set, nil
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
