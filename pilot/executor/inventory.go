package executor

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// inventoryTimeout limits the time for sending the lists of a job's packages. It thereby limits how long an
// unreachable launcher delays the result of a worker.
const inventoryTimeout = 15 * time.Second

// shortWait is the longest wait for another process's installation that is not reported to the user.
const shortWait = 5 * time.Second

// reportLayers starts to send the lists of the installed layers to the launcher, unless another worker of the
// job has done so. It sends nothing while a hub manages the job. The caller must hold i.lock.
func (a *attempt) reportLayers(i *installation) {
	current := a.primary()
	if i.reported == nil && len(i.places) > 0 && !current.Managed() {
		done := make(chan struct{})
		i.reported = done
		layers := append([]layer{{report: i.imageReport}}, i.layers...)
		a.x.running.Go(func() {
			defer close(done)
			a.sendLayers(layers)
		})
	}
	a.reported = i.reported
}

// reportComplete queries the search path of each interpreter in a newly installed layer. It reports the layer to the
// launcher if the interpreters load packages only from the files that were sent. Only one worker of a job does that.
// An isolated worker does not, because the launcher must not run the interpreters of an untrusted project, and does
// not have those of an image.
func reportComplete(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	t := l.attempt
	if t.reported == nil || l.plan.Root.IsIsolated() || t.x.installs.of(t.start.Key.Job).asked.Swap(true) {
		return nil, nil
	}

	files := searchpath.Files{Project: w.dir.Path()}
	for _, layer := range w.layers {
		files.Installed = append(files.Installed, layer.dir)
	}
	ctx, cancel := context.WithTimeout(ctx, searchpath.QueryTimeout)
	defer cancel()
	run := func(argv []string) (string, error) { return l.runHook(ctx, argv, l.spec.Env) }

	var complete []layer
	for _, layer := range w.layers {
		isNew := layer.report.Took > 0 && len(layer.packages) > 0
		if isNew && files.AreAllThatIsLoaded(layer.packages, run) {
			layer.report.Complete = true
			complete = append(complete, layer)
		}
	}

	lists := t.reported
	done := make(chan struct{})
	t.reported = done
	t.x.running.Go(func() {
		defer close(done)
		<-lists
		t.sendLayers(complete)
	})
	return nil, nil
}

func (a *attempt) sendLayers(layers []layer) {
	ctx, cancel := context.WithTimeout(a.ctx, inventoryTimeout)
	defer cancel()
	for _, l := range layers {
		if l.report.Layer.IsZero() {
			continue
		}
		if err := a.x.installs.report(a, ctx, l.report, l.packages); err != nil {
			a.log.Warn("cannot send the list of installed packages", "error", err)
		}
	}
}

// reportWaiting informs the launcher that another process is installing the layer of the report on this host.
func (a *attempt) reportWaiting(ctx context.Context, r inventory.Report) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	r.Waiting = true
	if err := a.x.installs.report(a, ctx, r, nil); err != nil {
		a.log.Warn("cannot report the wait for an installation", "error", err)
	}
}

// sendInventory sends the list of one layer to the launcher.
func (a *attempt) sendInventory(ctx context.Context, r inventory.Report, list inventory.List) error {
	s, err := a.x.Agent.OpenStream(ctx, a.primary().Launcher, wire.StreamInventory)
	if err != nil {
		return err
	}
	defer s.Close()
	return inventory.Send(ctx, s, r, list)
}

// awaitInventory waits until the lists of the job's packages have been sent. It is called before a result is
// reported, because the job may end with that result.
func (a *attempt) awaitInventory() {
	if a.reported != nil {
		<-a.reported
		a.reported = nil
	}
}
