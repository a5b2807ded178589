package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A resultSet has the files of one [wire.Bundle]: the results of a worker, or of some tasks. The pilot offers the set for
// download, and discards it when the launcher has stored it. Before that, it may hand a copy over to the hub.
type resultSet struct {
	x      *Executor
	id     wire.BundleID
	log    *slog.Logger
	ctx    context.Context // ends when the set is withdrawn
	cancel context.CancelFunc
	drop   func(fate) // withdraws the set, and removes the files that no record needs

	// The following fields are set before the results are reported to the node's state machine, and do not
	// change afterwards.
	dir       string             // contains the files; empty if there is no directory
	original  *held.Original     // contains dir; nil if the set has none
	hasRecord bool               // the original is complete
	files     *staging.Collected // nil if there are no files
	link      string             // leads a launcher on this host to dir; empty if there is none
	outputs   []*output          // a worker's stdout and stderr; those of tasks are among the files
	tried     chan struct{}      // closed after the first try of a [delivery]; nil if there is none

	isWanted   atomic.Pointer[func(string) bool] // selects the files that remain after a [delivery]; nil before that
	copiedTo   atomic.Pointer[wire.NodeID]       // the hub that has a copy, or zero for the shared directory; nil without a copy
	isUnneeded atomic.Bool                       // the core has discarded the set
	hasSpare   atomic.Bool                       // see [resultSet.copyIfHubIsLate]
}

func (e *Executor) newResultSet(ctx context.Context, id wire.BundleID, log *slog.Logger, drop func(fate)) *resultSet {
	r := &resultSet{x: e, id: id, log: log, drop: drop}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// offer lets the launcher and the site's hub fetch the files, and returns the name of their set.
func (r *resultSet) offer(files *staging.Collected) staging.Name {
	r.files = files
	r.x.Agent.Library().Add(r.id.Job, files.Set)
	r.link = r.x.Dir.Offer(r.id, files.Set.Root(), r.dir)
	return files.Set.Name()
}

// withdraw stops serving the result files and cancels any transfer to a hub. The caller removes the files.
func (r *resultSet) withdraw() {
	r.cancel()
	if r.files != nil {
		r.x.Agent.Library().Remove(r.id.Job, r.files.Set)
	}
	if r.link != "" {
		os.Remove(r.link)
	}
}

// hubBytes returns how many bytes the set takes on a hub, with its manifests.
func (r *resultSet) hubBytes() int64 {
	if r.files == nil {
		return 0
	}
	set := r.files.Set
	return set.Stored() + set.Stored()/64 + int64(set.Len())*(staging.BlockSize+512) + 1<<20
}

// unsentWarning returns the warning about an output file that cannot be sent.
func unsentWarning(s staging.Skipped) string {
	name := s.Name
	if len(name) > 200 {
		name = name[:100] + "..." + name[len(name)-80:]
	}
	return fmt.Sprintf("output file %q cannot be sent: %s %s", name, s.Reason, s.Detail)
}

// maxShownEnvironments is the maximum number of environments that a warning names.
const maxShownEnvironments = 4

// outputWarnings returns the warnings about the patterns of --return that match no output file, and about
// the environments that were left out of the results.
func outputWarnings(moved staging.Moved) (warnings []string) {
	for _, pattern := range moved.Unmatched {
		text := fmt.Sprintf("--return %s matches no file", pattern)
		if moved.Kept {
			text = hint.Add(text+", so the files that no pattern selects are in the folder "+staging.UnmatchedName+" of the results", "correct or remove the pattern")
		}
		warnings = append(warnings, text)
	}

	environments := moved.Environments
	if len(environments) == 0 {
		return warnings
	}
	names := shortlist.Of(environments, maxShownEnvironments)
	advice := "to get them too, add --return '**' --return " + shellquote.Readable(glob.Literal(environments[0]))
	return append(warnings, hint.Add("installed packages left out of the results: "+names, advice))
}

// handoverBackoff paces the attempts to transfer results to a hub.
var handoverBackoff = backoff.Policy{First: time.Second, Max: 10 * time.Second}

// maxHandovers is the number of result sets that are sent to the hub concurrently. A pilot that is leaving has
// little time, and a new hub may need thousands of sets.
const maxHandovers = 16

// handOver transfers the set to a hub, and reports that to the core. It retries until the set is withdrawn.
func (r *resultSet) handOver(m *wire.Handover) {
	if r.tried != nil { // the hub needs no room for files that are in the output directory
		<-r.tried
	}
	m.Size = r.hubBytes()
	r.copiedTo.Store(nil) // the previous hub may have lost its disk
	r.hasSpare.Store(false)

	pending, done := context.WithCancel(r.ctx)
	defer done()
	if r.x.SharedDir != "" {
		spare := *m
		r.x.running.Go(func() { r.copyIfHubIsLate(pending, &spare) })
	}

	// Each try waits for a new turn, so that sets which the hub refuses do not block the others. The turn
	// includes the pause after a failure, which limits the rate of all retries.
	level := slog.LevelWarn
	for wait := handoverBackoff.First; r.x.handovers.Acquire(r.ctx, 1) == nil; wait = handoverBackoff.Next(wait) {
		retry := r.x.retries.Load()
		hub, err := r.tryHandOver(m)
		if err != nil && r.ctx.Err() == nil {
			r.log.Log(r.ctx, level, "cannot hand over results to the hub, retrying", "error", err)
			level = slog.LevelDebug // a full hub may refuse the set all night
			r.x.Agent.Do(func(now mono.Instant, n *core.Node) { n.NotHanded(now, m.Job, hub) })
			select {
			case <-time.After(wait):
			case <-*retry:
				wait = 0
			case <-r.ctx.Done():
			}
		}
		r.x.handovers.Release(1)
		if err == nil {
			r.copiedTo.Store(&hub)
			break
		}
	}

	wasDelivered := r.wasDeliveredByHub()
	r.x.Agent.Do(func(now mono.Instant, n *core.Node) {
		switch {
		case r.ctx.Err() != nil: // the hub may lack the set, or a new set may have the same identity
		case wasDelivered:
			n.DeliveredByHub(now, r.id)
		default:
			n.Handed(now, r.id)
		}
	})
}

// tryHandOver chooses the destination anew, because the hub may have died or been replaced since the last try. It returns
// the hub that it has chosen, or zero.
func (r *resultSet) tryHandOver(m *wire.Handover) (wire.NodeID, error) {
	var hub wire.NodeID
	err := r.x.Agent.Call(r.ctx, func(_ mono.Instant, n *core.Node) { hub = n.AllowOwnHub(m.Job) })
	switch {
	case err != nil:
		return wire.NodeID{}, err
	case r.wasDeliveredByHub():
		return hub, nil
	case !hub.IsZero():
		return hub, r.sendTo(hub, m)
	case r.hasSpare.Load():
		return hub, nil
	case r.x.SharedDir != "":
		return hub, r.copyToShared(m)
	}
	return hub, errNoHub
}

// readOutputs returns the data of [resultSet.writeOutputs].
func (r *resultSet) readOutputs() io.ReadCloser {
	outputs, w := io.Pipe()
	r.x.running.Go(func() { w.CloseWithError(r.writeOutputs(w)) })
	return outputs
}

func (r *resultSet) writeOutputs(w io.Writer) error {
	for _, o := range r.outputs {
		if err := o.spool.HandOver(w); err != nil {
			return err
		}
	}
	return nil
}

func (r *resultSet) sendTo(hub wire.NodeID, m *wire.Handover) error {
	m.Now = r.x.Agent.System().Now().Elapsed()
	s, err := transport.Send(r.ctx, r.x.Agent, hub, wire.StreamHandover, m)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(r.ctx, func() { s.Close() })()

	if err := r.writeOutputs(s); err != nil {
		return err
	}

	answer, err := transport.Receive[wire.Accepted](r.ctx, s, wire.StreamHandover)
	if err != nil {
		return err
	}
	if answer.Error != "" {
		return errors.New("the hub rejected the results: " + answer.Error)
	}
	r.log.Info("results handed over to the hub", "handed_to", hub.Short(), "tasks", len(m.Bundle.Ended))
	return nil
}

// findResultSet returns the files of a bundle that has been reported to the core, or nil. It is called on the
// agent's loop.
func (e *Executor) findResultSet(id wire.BundleID) *resultSet {
	if s := e.tasks[id.Job]; s != nil && !id.IsWorker() {
		return s.results.find(id.Seq)
	}
	t := e.attempts[id.Key()]
	if t == nil || !t.collected.Load() {
		return nil
	}
	return t.results
}
