package hub

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// park moves a set of result files to a directory that outlives this hub. The launcher requests this for
// results that a pilot has already transferred to the hub. A pilot of the site requests it for its own
// results.
func (ho *holder) park(ctx context.Context, from wire.NodeID, m *wire.Retain) (wire.Retained, error) {
	var none wire.Retained
	var refused error
	if err := ho.agent.Call(ctx, func(_ time.Duration, n *core.Node) { _, refused = n.MayRetain(from, m) }); err != nil {
		return none, err
	}
	if refused != nil {
		return none, refused
	}
	if m.Root.IsZero() {
		return none, errors.New("the result set has no files")
	}

	ctx, done, err := ho.admit(ctx)
	if err != nil {
		return none, err
	}
	defer done()

	j, release, err := ho.reserve(m.Bundle.Job, m.Size)
	if err != nil {
		return none, err
	}
	defer release()

	dir, err := os.MkdirTemp(j.lease.dir, "stay-")
	if err != nil {
		return none, err
	}
	defer disk.Remove(dir) //nolint:errcheck // the parent directory is removed with the job's store
	root, err := os.OpenRoot(dir)
	if err != nil {
		return none, err
	}

	set := staging.Name{Root: m.Root, Times: m.Times}
	if from == m.Primary {
		err = staging.Materialize(ctx, set, j.store, root)
	} else {
		request := staging.ResultRequest{Request: ho.request(m.Bundle.Job, set, from), Room: max(m.Size, 1)}
		_, err = new(staging.Gathered).Fetch(ctx, request, root)
	}
	if err := errors.Join(err, root.Close()); err != nil {
		return none, err
	}

	place, err := ho.parked.Park(sessiondir.Folder(dir), m)
	return wire.Retained{Dir: place, AtHub: true}, err
}
