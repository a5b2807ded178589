package sweep

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A receiver downloads bundles of task results, and moves the accepted results into the output directory. It is safe for
// concurrent use.
type receiver struct {
	table    *table
	wanted   []string // the globs of --return
	umask    disk.Umask
	outputs  *results.Outputs
	follower *follow.Follower
	log      *slog.Logger

	mu      sync.Mutex
	bundles map[bundleKey]*bundle // the downloaded bundles, until the primary decides which of their tasks to accept
}

// bundleKey identifies a bundle, the results of several tasks that a node sends together.
type bundleKey struct {
	node wire.NodeID
	seq  uint64
}

// gather downloads a bundle of task results into a temporary directory. The results are moved to their final paths
// later, when the primary has decided which of them to accept. If gather returns an error, the tasks run again.
func (r *receiver) gather(ctx context.Context, c core.Collect) error {
	ended := c.Bundle.Ended
	if !c.Bundle.Of.IsZero() {
		r.log.Info("receiving task results from a hub", "first", r.table.number(ended[0].Index), "tasks", len(ended))
	}
	for _, t := range ended {
		r.follower.Live.Ended(t.Index)
	}

	b := &bundle{set: results.NewResultSet(c), part: r.table.dir.Part(), inline: c.Bundle.Outputs}
	b.set.Tasks = r.table.numbers(ended)
	b.fetched.Nested = true
	err := r.outputs.Receive(ctx, &b.set, func(ctx context.Context, request staging.ResultRequest) error {
		return r.fetch(ctx, b, request)
	})
	if err != nil {
		r.removePart(b)
		parked, ok := errors.AsType[*results.ParkedError](err)
		if !ok || parked.Undelivered.Path == "" {
			return err
		}
		b.undelivered = &parked.Undelivered
	}

	incomplete := slices.DeleteFunc(slices.Clone(ended), func(t wire.TaskEnd) bool { return t.Missing == 0 })
	if err == nil && len(incomplete) > 0 {
		set := b.set
		set.Tasks = r.table.numbers(incomplete)
		set.Incomplete = true
		location := r.outputs.Park(ctx, &set, errors.New("some files cannot be sent"))
		b.incomplete = &location
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.bundles[bundleKey{c.Node, c.Bundle.Seq}] = b
	return nil
}

// fetch downloads the missing files of a bundle of task results. The error matches
// [staging.ErrDestination] if the cause is on this machine.
func (r *receiver) fetch(ctx context.Context, b *bundle, request staging.ResultRequest) error {
	b.outputs = make(map[uint32]taskOutput, len(b.set.Tasks))
	for _, t := range b.set.Tasks {
		b.outputs[t.Index] = taskOutput{}
	}
	if len(b.inline) > 0 {
		return b.decodePack(bytes.NewReader(b.inline))
	}

	if err := b.createPart(); err != nil {
		return staging.DestinationError(err)
	}
	root, err := os.OpenRoot(b.part)
	if err != nil {
		return staging.DestinationError(err)
	}
	defer root.Close()

	request.Wanted = r.wanted
	request.Place = r.placeOf
	files, err := b.fetched.Fetch(ctx, request, root)
	if err != nil {
		return err
	}

	r.outputs.WarnSkipped(files, r.nameOf)
	return b.readOutputs()
}

// placeOf returns the final local path of a file in a bundle, or "" if the file belongs to no task.
func (r *receiver) placeOf(name string) string {
	name = r.nameOf(name)
	if name == "" {
		return ""
	}
	return filepath.Join(r.table.out, name)
}

// nameOf is like placeOf, but returns the slash-separated path in the output directory.
func (r *receiver) nameOf(name string) string {
	top, rest, _ := strings.Cut(name, "/")
	index, err := strconv.Atoi(top)
	isTask := err == nil && index >= 0 && index < r.table.tasks.Count()
	if !isTask {
		return ""
	}
	return path.Join(r.table.dirName(uint32(index)), rest)
}

// take removes and returns the bundle that the primary has decided on, or nil if none was downloaded.
func (r *receiver) take(e core.TasksDone) *bundle {
	key := bundleKey{e.Peer.ID, e.Bundle.Seq}
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.bundles[key]
	delete(r.bundles, key)
	return b
}

// placeAtSite moves the results of the accepted tasks to their final paths in the output directory at a site, if the job
// has one. If that fails, they are left on their host for a later download.
func (r *receiver) placeAtSite(ctx context.Context, b *bundle, accepted []wire.TaskEnd) {
	b.set.Tasks = r.table.numbers(accepted)
	started := slices.DeleteFunc(slices.Clone(b.set.Tasks), func(t wire.TaskNumber) bool { return b.outputs[t.Index].Attempt == 0 })
	if err := r.outputs.PlaceAtSite(ctx, &b.set, started); err != nil {
		r.removePart(b)
		r.park(ctx, b, err)
	}
}

// place moves the results of the accepted tasks to their final paths in the output directory. If they cannot be written,
// it waits and retries. If ctx ends first, the results are left at the site for a later download. If mayExist is false,
// no task has an older directory.
func (r *receiver) place(ctx context.Context, b *bundle, accepted []wire.TaskEnd, mayExist bool) {
	defer r.removePart(b)
	b.set.Tasks = r.table.numbers(accepted)
	rest := b.set.Tasks

	err := r.outputs.Retry(ctx, func() (int64, error) {
		for ; len(rest) > 0; rest = rest[1:] {
			t := rest[0]
			r.follower.Live.Clear(t.Index) //nolint:errcheck // the whole directory is replaced
			hasDir, err := r.placeTask(b, t, mayExist)
			if errors.Is(err, results.ErrPartlyPlaced) {
				return 0, err
			}
			if err != nil {
				return 0, staging.DestinationError(err)
			}
			r.follower.Live.Placed(t.Index)
			if hasDir {
				b.placed = append(b.placed, tasks.Name(int(t.Number)))
			}
		}
		if !r.table.tasks.PackLogs {
			return 0, nil
		}

		var packed []byte
		for _, t := range accepted { // write empty outputs too, because they replace those of an earlier run
			one := b.outputs[t.Index].Output
			one.Index, one.Attempt = t.Index, t.Attempt
			packed = one.Append(packed)
		}
		b.placed = append(b.placed, coresweep.PackName)
		return int64(len(packed)), destinationError(r.table.dir.AddOutputs(packed))
	})
	if err != nil {
		r.park(ctx, b, results.NotWritten(err))
	}
}

// placeTask moves or creates a task's directory in the output directory, and reports whether the task has
// a directory. If mayExist is false, the task has no older directory. It may be called again after an error.
func (r *receiver) placeTask(b *bundle, t wire.TaskNumber, mayExist bool) (bool, error) {
	one := b.outputs[t.Index]
	nothingToMove := !one.hasDir && !mayExist
	if r.table.tasks.PackLogs && nothingToMove {
		return false, nil
	}

	dir := b.taskDir(t.Index)
	if r.table.tasks.PackLogs || one.Attempt == 0 { // a task that did not start has no packed outputs
		return one.hasDir, r.outputs.PlaceTask(r.table.dir, int(t.Index), dir)
	}

	// Most short tasks have neither files nor older results. Their directory is created at its final path,
	// which saves a rename. That is safe because a directory counts as a result only once the task's row
	// is in the table.
	final := filepath.Join(r.table.out, tasks.Name(int(t.Number)))
	if !one.hasDir && r.umask.Mkdir(disk.Paths{}, final, 0o777) == nil {
		dir = final
	} else if err := b.createPart(); err != nil {
		return false, err
	} else if err := r.umask.MkdirAll(disk.Paths{}, dir, 0o777); err != nil {
		return false, err
	}

	err := results.WriteOutput(dir, one.Output, r.umask)
	if err == nil && dir != final {
		err = r.outputs.PlaceTask(r.table.dir, int(t.Index), dir)
	}
	return true, err
}

func (r *receiver) removePart(b *bundle) {
	if !b.hasPart {
		return
	}
	if err := disk.Remove(b.part); err != nil {
		r.log.Warn("cannot remove the temporary directory of a bundle", "error", err)
	}
}

// park leaves a bundle of task results at its site for a later download, because it cannot be stored on
// this machine. The node that sent it still has a copy.
func (r *receiver) park(ctx context.Context, b *bundle, why error) {
	if b.undelivered == nil && len(b.set.Tasks) > 0 {
		location := r.outputs.Park(ctx, &b.set, why)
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
