package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	hostload "github.com/zorilla-grid/zorilla/pilot/host/load"
)

// namesTimeout limits the query for the names, such as queues and accounts, that a scheduler knows.
// Without an answer nothing is submitted, because the wrong queue or account might be charged.
const namesTimeout = 2 * time.Minute

// addNames sets the resources that each pilot requests. It includes those names from the user's job
// script, such as its queue and account, that the scheduler knows, and reports them to the user.
func (d *queueDriver) addNames(ctx context.Context) error {
	request := &d.request
	d.resources = pilotResources(request)
	names := request.Names
	if request.GPUModel != "" && request.GPUs > 0 {
		model, ok := schedulerModel(d.info.GPUModels, request.GPUModel)
		if !ok && !request.FromScript { // a script's model may be the name at another cluster, so let the pilots check it
			err := fmt.Errorf("the cluster has %w %s, only %s", host.ErrNoGPUModel, request.GPUModel, strings.Join(d.info.GPUModels, ", "))
			return gat.AtSite(d.Name(), hint.Errorf(err, "use --gpus %s:N, or --gpus N for any model", d.info.GPUModels[0]))
		}
		names = append(slices.Clip(names), gat.Name{Kind: gat.GPUName, Value: model, Scheduler: d.config.Kind.Queue})
	}
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	defer d.expectAnswer()()
	resources, known, err := d.login.AddNames(ctx, d.resources, names)
	if err == nil {
		d.resources = resources
	} else if !errors.Is(err, gat.ErrCannot) {
		return err
	}
	d.gpusChosen = slices.ContainsFunc(known, func(n gat.Name) bool { return n.Kind == gat.GPUName })
	d.status.note(namesText(request.Names, known))
	return nil
}

// schedulerModel returns the scheduler's name for a model of GPU, given all its names, or else the model itself.
// It reports false if the scheduler is known to have no such GPU.
func schedulerModel(names []string, model string) (string, bool) {
	i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, model) })
	if i < 0 {
		i = slices.IndexFunc(names, func(name string) bool { return hostload.IsModel(name, model) })
	}
	if i < 0 {
		return model, len(names) == 0 || slices.Contains(names, "")
	}
	return names[i], true
}

// chosenQueue returns the queue that pilots go to, or the first of several. It returns the zero value
// if the queue is unknown.
func (d *queueDriver) chosenQueue(info gat.QueueInfo) gat.QueueState {
	name, _, _ := strings.Cut(cmp.Or(nativeQueueOf(d.config), d.resources.Queue), ",")
	for _, q := range info.Queues {
		if q.Name == name || name == "" && q.Default {
			return q
		}
	}
	return gat.QueueState{}
}

// nativeQueueOf returns the queue that the site's native flags select, or "".
func nativeQueueOf(site *sites.Site) string {
	flag := queueFlagOfQsub
	if site.Kind.Queue == wire.Slurm {
		flag = queueFlagOfSlurm
	}
	if m := flag.FindStringSubmatch(nativeFlags(site)); m != nil {
		return m[1]
	}
	return ""
}

// These match the flag that selects a queue, and capture its value.
var (
	queueFlagOfSlurm = lazyregexp.New(`(?:^| )(?:-p ?|--partition[= ])(\S+)`)
	queueFlagOfQsub  = lazyregexp.New(`(?:^| )-q ?(\S+)`)
)

// job returns a submission of n pilots, without its command.
func (d *queueDriver) job(n int) gat.JobSpec {
	spec := pilotJob(d.cfg.Session, d.fittedResources(), n)
	load := d.deps.Demand.Workload()
	wanted, limit := load.Walltime, d.maxWalltime
	required := wanted
	if load.SoftWalltime {
		required = min(load.Required, cmp.Or(d.longestWalltime(), load.Required))
	}
	if q, ok := queueFor(d.longer, limit, cmp.Or(d.config.Walltime, required)); ok {
		spec.Resources.Queue, limit = q.Name, q.MaxWalltime
		wanted = cmp.Or(wanted, required) // zero while a program of unknown duration is running
	}
	if load.SoftWalltime && limit > 0 {
		// Stay within the queue's limit, because a rejected submission would make the site fail for all
		// jobs.
		wanted = min(wanted, limit)
	}
	if limit == 0 && d.chosenQueue(d.info).Name != "" { // the queue is known to have no limit
		limit = math.MaxInt64
	}
	spec.Resources.Walltime = pilotWalltime(&d.request, wanted, limit, d.runsTasks())
	return spec
}
