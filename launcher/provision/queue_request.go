package provision

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// namesTimeout is how long a queueing system may take to say which names it knows. Without an answer
// nothing is submitted: another queue or account would pay.
const namesTimeout = 2 * time.Minute

// addNames asks the queueing system which of a job script's names it knows, has the pilots ask for
// these, and tells the user.
func (b *queueSite) addNames(ctx context.Context) error {
	request := &b.r.request
	b.resources = pilotResources(request)
	if len(request.Names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	defer b.expectAnswer()()
	resources, known, err := b.r.gat.AddNames(ctx, b.resources, request.Names)
	if err == nil {
		b.resources = resources
	} else if !errors.Is(err, gat.ErrCannot) {
		return err
	}
	b.gpusChosen = slices.ContainsFunc(known, func(n gat.Name) bool { return n.Kind == gat.GPUName })
	if text := namesText(request.Names, known); text != "" {
		b.r.deps.Events.Emit(record.Noted{Site: b.r.site.Name, Text: text})
	}
	return nil
}

// chosenQueue returns the queue that pilots go to, the first of several; a zero one if that is not known.
func (b *queueSite) chosenQueue(info gat.QueueInfo) gat.QueueState {
	name, _, _ := strings.Cut(b.resources.Queue, ",")
	for _, q := range info.Queues {
		if q.Name == name || name == "" && q.Default {
			return q
		}
	}
	return gat.QueueState{}
}

// job is a submission of n pilots, without the command.
func (b *queueSite) job(n int) gat.JobSpec {
	spec := pilotJob(b.r.cfg.Session, b.resources, n)
	load := b.r.deps.Demand.Workload()
	wanted := load.Walltime
	if load.SoftWalltime && b.maxWalltime > 0 {
		wanted = min(wanted, b.maxWalltime) // a refusal would cost all jobs the site
	}
	spec.Resources.Walltime = pilotWalltime(&b.r.request, wanted, b.maxWalltime, b.r.runsTasks())
	return spec
}
