package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// wantedHere returns the globs of the files that this machine gets of a job with a directory at a site. They include the
// live files, whose previews are replaced by the results.
func wantedHere(job *workload.Job) []string {
	if len(job.Outputs) == 0 {
		return job.Live
	}
	return job.Outputs // follow.CheckGlobs has inserted job.Live
}

// A siteOut begins and ends the directory of "--out SITE:/PATH". The job's [results.Outputs] fills it.
type siteOut struct {
	dir    *results.SiteDir
	path   sites.Path
	local  string // the output directory on this machine
	ledger *record.Ledger
	isNew  bool   // no launcher has run the job yet
	advice string // for a directory that the hub refuses

	err error // why the directory lacks the records of the run
}

func (r *Runner) newSiteOut(j *jobRun, holders results.Holders) *siteOut {
	job := &j.job
	at := j.job.SiteOut
	runs := []string{j.name}
	advice := "choose another directory with --out " + at.Site + ":/PATH"
	runs = append(runs, job.Request.Spec.Repeats...)
	if job.EarlierRun != "" {
		advice = "restore the directory with its folder runs, or move it away to repeat all tasks"
		runs = append(runs, job.EarlierRun)
		earlier, _ := os.ReadDir(filepath.Join(j.out.Path, record.RecordsDir)) // EarlierRun usually suffices
		for _, e := range earlier[:min(len(earlier), wire.MaxOutRuns-len(runs))] {
			if e.IsDir() {
				runs = append(runs, e.Name())
			}
		}
	}

	dir := results.NewSiteDir(results.SiteConfig{
		Path: at,
		Job:  j.jobID,
		Open: wire.OpenOut{
			Path:     at.Path,
			Runs:     runs,
			Sweep:    job.Sweep != nil,
			Umask:    uint16(job.Umask),
			Wanted:   wantedHere(job),
			Accepted: job.Outputs[min(len(job.Outputs), len(job.Live)):],
		},
		Agent:   r.agent,
		Hub:     func(ctx context.Context) (wire.NodeID, error) { return r.hubOf(ctx, at.Site) },
		Holders: holders,
		Events:  j.events,
	})
	return &siteOut{dir: dir, path: at, local: j.out.Path, ledger: r.dir.Ledger, isNew: !job.Resume && !j.laterPass, advice: advice}
}

// hubOf waits for the hub of a site. A site that has failed to provide pilots may still have one.
func (r *Runner) hubOf(ctx context.Context, site string) (wire.NodeID, error) {
	hub, err := r.session.Hubs().Await(ctx, site)
	if err == nil {
		return hub, nil
	}
	for _, p := range queryNode(ctx, r.agent, (*core.Node).Peers) {
		if p.Role == wire.RoleHub && p.Site == site {
			return p.ID, nil
		}
	}
	return hub, err
}

// open creates the directory, and lists it in the ledger. It does nothing if s is nil.
func (s *siteOut) open(ctx context.Context) error {
	if s == nil {
		return nil
	}

	err := s.dir.Open(ctx)
	failed, ok := errors.AsType[*results.SiteError](err)
	switch {
	case !s.isNew:
		return err
	case ok && failed.Fault != wire.OutSource:
		return &inputs.UsageError{Err: hint.Errorf(err, "%s", s.advice)}
	case err != nil:
		return err
	}

	// The entry need not come first, because no cleanup uses it.
	details := record.Details{Path: s.path.Path, Out: s.local, Keep: true}
	seq, err := s.ledger.Declare(record.Resource{Site: s.path.Site, Kind: record.KindOut, Details: details})
	if err != nil {
		return err
	}
	return s.ledger.Confirm(seq, nil)
}

// withdrawAtSite moves away the results for removed rows in the job's output directory at a site, if it has one. That
// directory must be open, which proves that it belongs to the sweep.
func (j *jobRun) withdrawAtSite(ctx context.Context) error {
	s := j.siteOut
	if s == nil || !s.isNew || !j.job.Withdraws() {
		return nil
	}

	var names []string
	for _, index := range j.job.Withdrawn {
		names = append(names, tasks.Name(j.job.Sweep.Number(index)))
	}
	files := sitefiles.Client(func(q sitefiles.Query) (sitefiles.Reply, error) { return j.session.AskFiles(ctx, q) })
	if err := files.MoveInto(s.path, record.ReplacedDir, names); err != nil {
		return hint.Errorf(fmt.Errorf("cannot move results to %v/%s: %w", s.path, record.ReplacedDir, err), "check that directory, then run zorilla rerun %s", j.name)
	}
	return nil
}

// endSiteOut completes the job's output directory at a site, if it has one. The job has ended, or was canceled, and the
// hub is still running.
func (j *jobRun) endSiteOut(ctx context.Context, end core.JobEnded, stop Stopper) {
	s := j.siteOut
	continuesAtSites := j.job.Resume && !j.primary.hasEnded.Load()
	if s == nil || continuesAtSites {
		return
	}

	// A request to stop at once leaves a short time for the hub.
	ending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	go func() {
		select {
		case <-ending.Done():
			return
		case <-ctx.Done():
		case <-stop.Now:
		case <-j.requests.Now:
		}
		timing.AfterFunc(ctx, haltTimeout, cancel)
	}()

	var out *record.Out
	var err error
	if j.hasStarted() || j.job.Resume || j.job.EarlierRun != "" {
		j.origin.wait()
		j.lists.Wait()
		out = j.out
		err = j.run.Flush(ending)
	}
	if err = errors.Join(err, s.dir.End(ending, out, j.mayLackResults(end))); err != nil && out != nil {
		err = fmt.Errorf("the records of the run are not in %v: %w", s.path, err)
		s.err = hint.Errorf(err, "copy them from %s", j.out.Path)
	}
}
