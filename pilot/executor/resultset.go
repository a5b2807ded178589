package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A resultSet holds the output files of one worker, or of the tasks in one bundle. The pilot offers the
// set for download, and withdraws it when the launcher has stored it. Before that, the set may be handed
// over to a hub, or parked: retained in a directory on a host for a later download.
type resultSet struct {
	x      *Executor
	job    wire.JobID
	log    *slog.Logger
	ctx    context.Context // ends when the set is withdrawn
	cancel context.CancelFunc

	// The following fields are set before the results are reported to the node's state machine, and do not
	// change afterwards.
	dir   sessiondir.Movable // contains the files; nil if there is no directory
	files *staging.Collected // nil if there are no files
}

func (x *Executor) newResultSet(ctx context.Context, job wire.JobID, log *slog.Logger) *resultSet {
	r := &resultSet{x: x, job: job, log: log}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// offer lets the launcher and the site's hub fetch the files, and returns the name of their set.
func (r *resultSet) offer(files *staging.Collected) staging.Name {
	r.files = files
	r.x.Agent.Library().Add(r.job, files.Set)
	return files.Set.Name()
}

// withdraw stops serving the result files and cancels any transfer to a hub. The caller removes the files.
func (r *resultSet) withdraw() {
	r.cancel()
	if r.files != nil {
		r.x.Agent.Library().Remove(r.job, r.files.Set)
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

// outputWarnings returns the warnings about the patterns of --output that match no output file, and about
// the environments that were left out of the results.
func outputWarnings(unmatched, environments []string) (warnings []string) {
	for _, pattern := range unmatched {
		warnings = append(warnings, fmt.Sprintf("--output %s matches no file", pattern))
	}
	if len(environments) == 0 {
		return warnings
	}
	names := strings.Join(environments[:min(len(environments), maxShownEnvironments)], ", ")
	if more := len(environments) - maxShownEnvironments; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	advice := "to get them too, add --output '**' --output " + shellquote.Readable(glob.Literal(environments[0]))
	return append(warnings, hint.Add("installed packages left out of the results: "+names, advice))
}

// handoverBackoff paces the attempts to transfer results to a hub.
var handoverBackoff = backoff.Policy{First: time.Second, Max: 10 * time.Second}

// handOver transfers the result files to a hub, and reports whether the hub has them. It retries until
// [resultSet.withdraw] is called. The caller sets m.Worker or m.Bundle. The worker's stdout and stderr
// follow m on the stream.
func (r *resultSet) handOver(h core.Handover, m *wire.Handover, outputs []*output) bool {
	m.Job = r.job
	m.Epoch = h.Epoch
	m.Primary = h.Primary
	m.Lease = h.Lease
	m.Size = r.hubBytes()
	for wait := handoverBackoff.First; r.ctx.Err() == nil; wait = handoverBackoff.Next(wait) {
		err := r.tryHandOver(h.Hub, m, outputs)
		if err == nil {
			return true
		}
		r.log.Warn("cannot hand over results to the hub, retrying", "error", err)
		backoff.Sleep(r.ctx, wait)
	}
	return false
}

func (r *resultSet) tryHandOver(hub wire.NodeID, m *wire.Handover, outputs []*output) error {
	m.Now = clock.Now()
	s, err := transport.Send(r.ctx, r.x.Agent, hub, wire.StreamHandover, m)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(r.ctx, func() { s.Close() })()
	for _, o := range outputs {
		if err := o.spool.HandOver(s); err != nil {
			return err
		}
	}
	answer, err := transport.Receive[wire.Accepted](r.ctx, s, wire.StreamHandover)
	if err != nil {
		return err
	}
	if answer.Error != "" {
		return errors.New("the hub rejected the results: " + answer.Error)
	}
	return nil
}

// park stores at the site a set of result files that the launcher cannot store. A pilot in a batch job
// sends the set to its hub, because the user cannot log in to a compute node after the job has ended. The
// set is stored on this host if the hub refuses it, or if it has files that cannot be sent.
func (x *Executor) park(ctx context.Context, from wire.NodeID, m *wire.Retain) (wire.Retained, error) {
	var (
		set     *resultSet
		hub     wire.NodeID
		refused error
	)
	err := x.Agent.Call(ctx, func(_ time.Duration, n *core.Node) {
		hub, refused = n.MayRetain(from, m)
		set = x.findResultSet(m)
	})
	switch {
	case err != nil:
		return wire.Retained{}, err
	case refused != nil:
		return wire.Retained{}, refused
	case set == nil || set.dir == nil:
		return wire.Retained{}, errors.New("result files not found on this host")
	}
	if !hub.IsZero() && set.files != nil && set.files.Lost == 0 {
		m.Size = set.hubBytes()
		answer, err := x.Agent.RequestRetention(ctx, hub, m)
		if err == nil {
			return answer, nil
		}
		set.log.Warn("the hub cannot retain the results", "error", err)
	}
	place, err := x.parked.Park(set.dir, m)
	return wire.Retained{Dir: place}, err
}

// findResultSet returns the result files that a request names, or nil. It is called on the agent's loop.
func (x *Executor) findResultSet(m *wire.Retain) *resultSet {
	if m.Worker == nil {
		if s := x.tasks[m.Job]; s != nil {
			return s.results.find(m.Bundle)
		}
		return nil
	}
	t := x.attempts[wire.Key{Job: m.Job, Rank: m.Worker.Rank, Attempt: m.Worker.Attempt}]
	if t == nil || !t.collected.Load() {
		return nil
	}
	return t.results
}
