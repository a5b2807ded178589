package sweep

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A placer moves the accepted results of downloaded bundles into the output directory. It is safe for concurrent use.
type placer struct {
	table    *table
	umask    disk.Umask
	outputs  destination
	follower *follow.Follower
	log      *slog.Logger

	hasSiteOut bool // the job also has an output directory at a site
}

// A destination stores results, and handles those that cannot be stored. See [results.Outputs] for the methods.
type destination interface {
	PlaceTask(d *results.Dir, index int, from string) error
	PlaceAtSite(ctx context.Context, set *results.ResultSet, units []wire.OutUnit) error
	Retry(ctx context.Context, write func() (need int64, err error)) error
	Leave(ctx context.Context, set *results.ResultSet, why error) record.Undelivered
}

// placeAtSite moves the results of the accepted tasks to their final paths in the output directory at a site, if the job
// has one. If that fails, they are left on their host for a later download.
func (p *placer) placeAtSite(ctx context.Context, b *bundle, accepted []wire.TaskEnd) {
	b.set.Tasks = p.table.numbers(accepted)

	var started []wire.OutUnit
	for _, e := range accepted {
		if b.outputs[e.Index].Attempt > 0 {
			failed := exitOf(e.Exit) != 0 || e.Missing > 0
			started = append(started, wire.OutUnit{Index: e.Index, Number: uint32(p.table.number(e.Index)), Failed: failed})
		}
	}
	if err := p.outputs.PlaceAtSite(ctx, &b.set, started); err != nil {
		b.removePart(p.log)
		p.leave(ctx, b, err)
	}
}

// place moves the results of the accepted tasks to their final paths in the output directory. If they cannot be written,
// it waits and retries. If ctx ends first, the results are left at the site for a later download. If mayExist is false,
// no task has an older directory.
func (p *placer) place(ctx context.Context, b *bundle, accepted []wire.TaskEnd, mayExist bool) {
	defer b.removePart(p.log)
	b.set.Tasks = p.table.numbers(accepted)
	rest := b.set.Tasks

	err := p.outputs.Retry(ctx, func() (int64, error) {
		for ; len(rest) > 0; rest = rest[1:] {
			t := rest[0]
			if err := p.table.dir.SetAside(int(t.Index)); err != nil {
				return 0, staging.DestinationError(err)
			}
			p.follower.Live.Clear(t.Index) //nolint:errcheck // the whole directory is replaced
			hasDir, err := p.placeTask(b, t, mayExist)
			if errors.Is(err, results.ErrPartlyPlaced) {
				return 0, err
			}
			if err != nil {
				return 0, staging.DestinationError(err)
			}
			p.follower.Live.Placed(t.Index)
			if hasDir {
				b.placed = append(b.placed, tasks.Name(int(t.Number)))
			}
		}
		if !p.table.tasks.PackLogs {
			return 0, nil
		}

		var packed []byte
		for _, t := range accepted { // write empty outputs too, because they replace those of an earlier run
			one := b.outputs[t.Index].Output
			one.Index = t.Index
			one.Attempt = t.Attempt
			packed = one.Append(packed)
		}
		b.placed = append(b.placed, coresweep.PackName)
		return int64(len(packed)), destinationError(p.table.dir.AddOutputs(packed))
	})
	if err != nil {
		p.leave(ctx, b, results.NotWritten(err))
	}
}

// placeTask moves or creates a task's directory in the output directory, and reports whether the task has
// a directory. If mayExist is false, the task has no older directory. It may be called again after an error.
func (p *placer) placeTask(b *bundle, t wire.TaskNumber, mayExist bool) (bool, error) {
	one := b.outputs[t.Index]
	nothingToMove := !one.hasDir && !mayExist
	if p.table.tasks.PackLogs && nothingToMove {
		return false, nil
	}

	dir := b.taskDir(t.Index)
	if p.table.tasks.PackLogs || one.Attempt == 0 { // a task that did not start has no packed outputs
		return one.hasDir, p.outputs.PlaceTask(p.table.dir, int(t.Index), dir)
	}

	// Most short tasks have neither files nor older results. Their directory is created at its final path,
	// which saves a rename. That is safe because a directory counts as a result only once the task's row
	// is in the table.
	final := filepath.Join(p.table.out, tasks.Name(int(t.Number)))
	if !one.hasDir && p.umask.Mkdir(disk.Paths{}, final, 0o777) == nil {
		dir = final
	} else if err := b.createPart(); err != nil {
		return false, err
	} else if err := p.umask.MkdirAll(disk.Paths{}, dir, 0o777); err != nil {
		return false, err
	}

	err := results.WriteOutput(dir, one.Output, p.umask)
	if err == nil && dir != final {
		err = p.outputs.PlaceTask(p.table.dir, int(t.Index), dir)
	}
	return true, err
}

// leave records that a bundle of task results stays at its site, because it cannot be stored on this machine.
func (p *placer) leave(ctx context.Context, b *bundle, why error) {
	if b.undelivered == nil && len(b.set.Tasks) > 0 {
		location := p.outputs.Leave(ctx, &b.set, why)
		b.undelivered = &location
	}
}

// destinationError wraps an error from this machine's disk so that it matches [staging.ErrDestination]. It returns
// nil if err is nil.
func destinationError(err error) error {
	if err == nil {
		return nil
	}
	return staging.DestinationError(err)
}
