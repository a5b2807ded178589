// Package gang implements [kind.Plan] for a job whose workers each run the program once.
//
// The primary and package results do most of the work for such a job. This package decides what a restarted worker
// keeps of its previous attempt, and saves what another launcher needs to take the job over.
package gang

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// A plan implements [kind.Plan].
type plan struct {
	job   *workload.Job
	saved *inputs.Index // nil unless the job is taken over
}

// NewPlan returns the plan of a job. Saved lists the original inputs if the job is taken over, and is nil otherwise.
func NewPlan(job *workload.Job, saved *inputs.Index) kind.Plan {
	return plan{job, saved}
}

func (p plan) Traits() kind.Traits {
	// The workers of the Python pool and of Zorilla's sbatch depend on this machine from the start.
	dependent := p.job.Channel != "" || p.job.Submitted()
	return kind.Traits{Stateful: true, NeedsLauncher: dependent || p.job.Workers > wire.MaxManagedRanks}
}

func (plan) Review(context.Context, string, runtimes.App, []*sites.Site) error { return nil }

func (plan) Describe(*provision.Plan) {}

func (plan) Generate(string) ([]staging.Input, error) { return nil, nil }

func (p plan) ReopenOut(string) (*record.Out, error) { return record.LockOut(p.job.Out, p.job.Umask) }

func (p plan) Open(string, *record.Out) (kind.Results, error) { return workerDirs(p), nil }

// workerDirs implements [kind.Results]. It has little to do, because [results.Outputs] writes the directories of
// workers, and the workers' events report what is missing.
type workerDirs plan

func (workerDirs) Announce(*record.RunStarted)  {}
func (workerDirs) AddPlaces(*inplace.Run)       {}
func (workerDirs) Close(func(record.EventData)) {}
func (workerDirs) Conclude() kind.Conclusion    { return kind.Conclusion{} }

func (d workerDirs) Units() follow.Units {
	return follow.Units{
		Count:   d.job.Workers,
		Name:    func(rank uint32) string { return record.WorkerName(int(rank)) },
		IsFinal: func(string) bool { return false },
	}
}

func (d workerDirs) Enter(ctx context.Context, env kind.Env) kind.Run {
	r := &run{
		job:   d.job,
		saved: d.saved,
		env:   env,
		work:  ctx,
		sites: make(map[string]bool),
		restarts: &restarts{
			trustGuests: d.job.TrustGuests,
			saves:       env.Outputs.RestartFiles,
			follower:    env.Follower,
			sites:       env.Session.Sites,
			warnings:    env.Warnings,
			lost:        make(map[uint32]wire.ExitReason),
		},
	}
	r.collections = newCollections(env.Record.Path, env.Log)
	if !env.Resumable && !env.OnlyCollects {
		return r
	}

	r.saver = newSaver(saveDelay(env))
	if d.job.Resume {
		r.earlier = make(earlierWorkers)
		env.Record.History(r.earlier.replay)

		list, err := r.collections.load()
		wasNeverSaved := env.OnlyCollects && errors.Is(err, fs.ErrNotExist)
		if err != nil && !wasNeverSaved {
			env.Events.Emit(record.ErrorWarning("", fmt.Errorf("cannot tell which workers are done, so they may run again: %w", err)))
		}
		if env.OnlyCollects {
			list = withoutAttachable(list)
		}
		r.earlier.markCollected(list)
		r.saver.skip()
	}
	return r
}

func (workerDirs) RemoveSaved(dir string) {
	os.Remove(filepath.Join(dir, collectedName))
	inputs.SnapshotIn(dir, false).Remove() //nolint:errcheck // zorilla gc removes a leftover
}
