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
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// A receiver downloads bundles of task results from pilots and hubs. It is safe for concurrent use.
type receiver struct {
	table    *table
	wanted   []string // the globs of --return
	outputs  *results.Outputs
	follower *follow.Follower
	log      *slog.Logger

	own     atomic.Pointer[ownInputs] // nil until the inputs have been read
	atSites siteFiles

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
		b.removePart(r.log)
		left, ok := errors.AsType[*results.UndeliveredError](err)
		if !ok || left.Undelivered.Path == "" {
			return err
		}
		b.undelivered = &left.Undelivered
	}

	incomplete := slices.DeleteFunc(slices.Clone(ended), func(t wire.TaskEnd) bool { return t.Missing == 0 })
	if err == nil && len(incomplete) > 0 {
		set := b.set
		set.Tasks = r.table.numbers(incomplete)
		set.Incomplete = true
		location := r.outputs.Leave(ctx, &set, errors.New("some files cannot be sent"))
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

	if err := r.outputs.LinkInputs(ctx, &b.set, files, root, r.programs(b)); err != nil {
		return err
	}
	r.outputs.WarnSkipped(files, r.nameOf)
	return b.readOutputs()
}

// programs returns a function that finds the task to which a path in a bundle belongs.
func (r *receiver) programs(b *bundle) func(name string) (results.Program, bool) {
	var last results.Program // the paths of a task follow each other
	return func(name string) (results.Program, bool) {
		top, _, _ := strings.Cut(name, "/")
		if top+"/" == last.Prefix {
			return last, true
		}
		index, err := strconv.ParseUint(top, 10, 32)
		if _, isOfBundle := b.outputs[uint32(index)]; err != nil || !isOfBundle {
			return results.Program{}, false
		}

		last = results.Program{
			Index:  uint32(index),
			Dir:    r.table.dirName(uint32(index)),
			Prefix: top + "/",
			Own:    results.Inputs{Local: r.own.Load().originals(int(index)), AtSite: r.atSites.originals(int(index))},
		}
		return last, true
	}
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
