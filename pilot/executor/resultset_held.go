package executor

import (
	"context"
	"errors"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// This file holds results on a disk that outlives the pilot. Package held has the format and its rules.
//
// A set that cannot be held is still offered. It is then lost only if the pilot ends before its delivery.

// moveToOriginal moves the set's directory to a new [held.Original], if this pilot holds its results. Nothing may have
// opened that directory.
func (r *resultSet) moveToOriginal() {
	if !r.x.Holds {
		return
	}

	var original *held.Original
	err := r.x.reserve.Spend(func() (err error) {
		original, err = held.NewOriginal(r.x.Dir.Path, r.dir)
		return err
	})
	if err != nil {
		r.log.Warn("cannot create the directory for the record of results", "error", err)
		return
	}
	r.original = original
	if r.dir != "" {
		r.dir = original.Files()
	}
}

// hold writes the record of the set's original, which has the bundle b. The worker that has made it began with start.
func (r *resultSet) hold(start *core.Start, b wire.Bundle) {
	if r.original == nil || !b.HasWork() {
		return
	}

	m := start.Handover
	m.Bundle = b
	record := r.x.newRecord(start.Pilot, m)

	if b.IsIncomplete() && !r.x.Rented { // the record would keep an instance running
		r.original.KeepUnsendable()
	}

	var source staging.Source
	if r.files != nil {
		source = r.files.Set
	}
	err := r.x.reserve.Spend(func() error {
		outputs := r.readOutputs()
		defer outputs.Close()
		return r.original.Hold(r.ctx, &record, source, outputs, r.log)
	})
	if err != nil {
		r.log.Warn("cannot write the record of results", "error", err)
		return
	}
	r.hasRecord = true
}

func (e *Executor) newRecord(pilot wire.Peer, m wire.Handover) held.Record {
	m.Bundle.DropCopies()
	m.Bundle.Host = pilot.Name
	return held.Record{Site: pilot.Site, Pilot: pilot.ID, Handover: m, Origin: held.ClockOrigin(e.Agent.System().Now())}
}

// copyToShared holds a copy of the set in the site's shared directory, unless that has recently been too full for it.
func (r *resultSet) copyToShared(m *wire.Handover) error {
	err := r.x.sharedRoom.Try(m.Size, func() error { return r.writeCopy(m) })
	if errors.Is(err, disk.ErrFull) {
		r.x.Agent.ReportLimit(wire.LimitReached{Limit: wire.LimitSharedDir})
	}
	return err
}

func (r *resultSet) writeCopy(m *wire.Handover) error {
	pilot := r.x.self.Load()
	outputs := r.readOutputs()
	defer outputs.Close()

	request := r.x.Agent.ResultsFrom(r.ctx, m.Job, pilot.ID, nil)
	request.Set = staging.Name{Root: m.Bundle.Root, Times: m.Bundle.Times}
	var size int64
	if isWanted := r.isWanted.Load(); isWanted != nil {
		request.Only = *isWanted
	} else if r.files != nil {
		size = r.files.Set.Stored()
	}

	return held.Copy{
		Dir:     r.x.SharedDir,
		Limit:   r.x.SharedLimit,
		Size:    size,
		Record:  r.x.newRecord(*pilot, *m),
		Outputs: outputs,
		Fetch:   func(files *staging.Store) error { return files.Fetch(r.ctx, request) },
		Disk:    r.x.Agent.System(),
		Log:     r.log,
	}.Hold()
}

// A hub is late if it has not stored a set after hubTimeout, plus the time for a transfer at slowHubRate.
const (
	hubTimeout  = 2 * time.Second
	slowHubRate = 10 << 20 // bytes per second
)

// copyIfHubIsLate holds a spare copy in the shared directory, unless ctx ends before the hub is late. A hub that hangs
// keeps its links for minutes, during which the batch job may end. See TestResultsOutlivePilotOfHungHub.
func (r *resultSet) copyIfHubIsLate(ctx context.Context, m *wire.Handover) {
	timeout := hubTimeout + time.Duration(m.Size/slowHubRate)*time.Second
	if !backoff.Sleep(ctx, timeout) || r.x.spares.Acquire(ctx, 1) != nil {
		return
	}
	defer r.x.spares.Release(1)

	var hub wire.NodeID
	err := r.x.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) { hub = n.SiteHub() })
	if err != nil || hub.IsZero() { // without a hub, the transfer itself goes to the shared directory
		return
	}

	if err := r.copyToShared(m); err != nil {
		r.log.Debug("cannot write a spare copy of results", "error", err)
		return
	}
	r.hasSpare.Store(true)
}

// wasDeliveredByHub reports whether a hub on this instance has delivered the set while it had no link to this pilot. On
// other hosts, a cleaner of temporary files may have removed the original.
func (r *resultSet) wasDeliveredByHub() bool {
	return r.x.Rented && r.hasRecord && r.original.IsRemoved()
}

// A fate says why a set is withdrawn.
type fate int

const (
	unneeded    fate = iota // the launcher has the results, or has no use for them
	undelivered             // the launcher may lack them
	refused                 // the launcher could not store them, and the job continues
)

// release deletes the original of a withdrawn set, unless it has the only copy of some results.
func (r *resultSet) release(f fate) {
	if r.original == nil {
		return
	}

	mayBeNeeded := f != unneeded && !r.isUnneeded.Load()
	if r.hasRecord && mayBeNeeded && !r.hasCopy() {
		if f == refused {
			r.original.LeaveToHub(r.log)
		}
		return
	}
	if err := r.original.Delete(); err != nil {
		r.log.Warn("cannot remove delivered results", "error", err)
	}
	r.x.reserve.Fill()
}

// hasCopy reports whether the set has a copy that makes its original dispensable.
//
// The copy at a hub does not, because the hub's disk may be gone before the pilot notices. See TestPilotOutlivesDiskOfHub.
// An instance is the exception while that hub is connected, because the original would keep the instance running.
func (r *resultSet) hasCopy() bool {
	copiedTo := r.copiedTo.Load()
	if copiedTo == nil {
		return false
	}
	if copiedTo.IsZero() {
		return true
	}
	if !r.x.Rented {
		return false
	}

	var hub wire.NodeID
	err := r.x.Agent.Call(r.x.Agent.Context(), func(_ mono.Instant, n *core.Node) { hub = n.SiteHub() })
	return err == nil && hub == *copiedTo
}

func (e *Executor) serveList(_ context.Context, _ transport.Peer, m *wire.ListHeld) *wire.HeldList {
	_, list := held.InDir(e.Site, e.Dir.Path).List(m.After)
	return list
}

func (e *Executor) serveDelete(_ context.Context, _ transport.Peer, m *wire.DeleteHeld) *struct{} {
	held.RemoveFiles(held.InDir(e.Site, e.Dir.Path).Delete(m.Names))
	return new(struct{})
}
