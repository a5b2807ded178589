package runner

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A usageError is a mistake in the user's input.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// A countError reports only the number of workers or tasks that failed.
type countError struct{ error }

func (e countError) Unwrap() error { return e.error }

// A sessionSummary is what a session that ends with a job adds to that job's summaries. It is empty if the session
// continues.
type sessionSummary struct {
	leftovers []record.Leftover // the resources that may remain at the sites
	record    *record.Dir       // the source of the receipt; nil if the session has had other jobs
}

// writeReceipt writes the session's receipt to out, if the job gets one.
func (s sessionSummary) writeReceipt(out *record.Out) error {
	if s.record == nil {
		return nil
	}
	s.record.Operations.Flush()
	return receipt.Write(out, s.record)
}

// conclude emits the job's last event, writes its report and returns its result.
func (j *jobRun) conclude(end core.JobEnded, err error, summary sessionSummary) Result {
	r := j.resultOf(end, err)
	var verifyErr error
	if r.Out != "" && j.sweep != nil {
		verifyErr = j.sweep.concludeVerify()
	}
	if verifyErr != nil { // with "--out .", the doubtful results stay in the output directory
		r.fail(verifyErr)
	} else if r.Out != "" {
		placeErr := j.putInPlace()
		if placeErr != nil && r.Exit == 0 {
			r.fail(placeErr)
		} else if placeErr != nil {
			j.events.Emit(record.Warned{Text: placeErr.Error()})
		}
	}

	last := record.RunEnded{
		Outcome: r.Outcome,
		Exit:    r.Exit,
		Out:     r.Out,
		Wall:    time.Since(j.began).Seconds(),
		Idle:    end.Idle.Seconds(),

		NotStarted: j.neverStarted(r),
	}
	last.SetError(r.Err)
	if err == nil {
		last.Stopped = format.SweepStopped(end.Reason)
		_, onlyCount := r.Err.(countError) //nolint:errorlint // a joined error has more to report
		last.Reported = onlyCount && (r.Outcome == record.OutcomeApp || last.Stopped != "")
	}
	var undelivered []record.Undelivered
	if j.sweep != nil {
		undelivered = j.sweep.reportParked()
	}
	j.warnings.summarize(j.events)
	j.events.Emit(last)
	j.events.Close()

	dir := j.record
	r.State = dir.Path
	r.Status = dir.Journal.Status()
	r.Report = j.report(undelivered, summary.leftovers)
	if r.Out == "" {
		j.out.Discard()
		j.writeSummariesToState(r.Report, summary)
	} else if err := j.writeSummaries(r.Report, summary); err != nil {
		r.fail(err)
	}
	return r
}

// resultOf returns the outcome of a job that has ended, or has failed with err. A job succeeds only if all
// its results are in the output directory.
func (j *jobRun) resultOf(end core.JobEnded, err error) Result {
	r := Result{
		Run:       j.name,
		Session:   j.sessionID,
		Resumable: j.resumable,
		Out:       j.out.Path,
		Outcome:   end.Outcome,
		Exit:      end.Exit,
		Err:       err,
	}
	if _, ok := errors.AsType[*usageError](err); ok {
		r.Outcome, r.Exit = record.OutcomeUsage, record.ExitUsage
	} else if end.Outcome == "" {
		r.Outcome, r.Exit = record.OutcomeSites, record.ExitSites
	}
	if r.Err == nil && !end.Reason.IsZero() && r.Outcome != record.OutcomeOK {
		r.Err = format.ReasonError(end.Reason)
		if end.Reason.Code == wire.ReasonWorkersFailed || end.Reason.Code == wire.ReasonTasksFailed {
			r.Err = countError{r.Err}
		}
	}
	if r.Outcome == record.OutcomeUsage && j.out.Unused() || j.neverStarted(r) && j.out.Disposable() {
		r.Out = "" // discard the output directory, so that the user has nothing to remove before the next try
		return r
	}
	removed := j.out.Removed()
	if r.Exit == 0 && removed {
		r.fail(fmt.Errorf("the output directory %s was removed, and the results in it are lost", j.out.Path))
	}
	s := j.sweep
	if s == nil {
		return r
	}
	missing := s.tasks.Count() - s.dir.Count(tasks.Done)
	if r.Exit == 0 && missing > 0 {
		r.fail(fmt.Errorf("the results of %d %s were not downloaded", missing, format.Plural(missing, "task")))
	}
	if s.tableErr != nil && !removed {
		r.fail(hint.Errorf(fmt.Errorf("cannot write %s: %s", filepath.Join(j.out.Path, tasks.TableName), results.DiskReason(s.tableErr)),
			"make room on the disk, then run zorilla rerun %s", j.name))
	}
	return r
}

// neverStarted reports whether a job with result r failed before its program started anywhere.
func (j *jobRun) neverStarted(r Result) bool {
	return r.Exit != 0 && !j.started.Load() && !j.job.Resume && !j.resumable
}

// fail records that a file is missing from the output directory, and turns a successful result into a
// failure.
func (r *Result) fail(err error) {
	r.Err = errors.Join(r.Err, err)
	if r.Exit == 0 {
		r.Outcome, r.Exit = record.OutcomeSites, record.ExitSites
	}
}

// report returns the final report of the job. The job's last event must already be in its event journal.
func (j *jobRun) report(undelivered []record.Undelivered, leftovers []record.Leftover) record.Report {
	journal := j.record.Journal
	report := journal.Report()
	report.Command = j.job.CommandLine
	report.Version = j.cfg.Version
	if leftovers != nil {
		report.Leftovers = leftovers
	}
	if report.Sweep != nil {
		report.Sweep.Undelivered = undelivered
	}
	if j.opts.Notes != nil {
		report.Notes = j.opts.Notes()
	}
	if j.sink != nil { // nil if the session did not start
		j.sink.ReportFiles(&report)
	}
	return report
}

// writeSummaries writes the job's report to the output directory. If the job has a session of its own, it
// also writes the receipt, which is derived from the session's ledger of resources created at sites. It
// does nothing for a job that is hidden from the list of runs.
func (j *jobRun) writeSummaries(report record.Report, summary sessionSummary) error {
	if j.job.Unlisted {
		return nil
	}
	if err := j.writeReport(report); err != nil {
		return err
	}
	if j.out.Removed() {
		return nil
	}
	return summary.writeReceipt(j.out)
}

// writeSummariesToState writes the report and the receipt of a job without an output directory to its
// state directory. Errors are ignored, because both can be derived from the events there.
func (j *jobRun) writeSummariesToState(report record.Report, summary sessionSummary) {
	root, err := os.OpenRoot(j.dir)
	if err != nil {
		return
	}
	defer root.Close()
	state := &record.Out{Root: root}
	_ = state.WriteReport(report)
	_ = summary.writeReceipt(state)
}

// writeReport writes report.json. If that fails, it writes the report to the run's state directory,
// because the report says how to fetch the results that could not be written either.
func (j *jobRun) writeReport(report record.Report) error {
	err := j.out.WriteReport(report)
	if err == nil {
		return nil
	}
	root, openErr := os.OpenRoot(j.dir)
	if openErr == nil {
		defer root.Close()
		state := &record.Out{Root: root}
		if state.WriteReport(report) == nil {
			err = fmt.Errorf("the report was saved as %s instead: %w", filepath.Join(j.dir, "report.json"), err)
		}
	}
	if j.out.Removed() {
		return nil // the user was already warned that the output directory was removed
	}
	return err
}

// refuse returns the result of a job that failed before it started.
func (j *jobRun) refuse(outcome record.Outcome, exit int, err error) Result {
	return Result{Run: j.name, Session: j.sessionID, Outcome: outcome, Exit: exit, Err: err}
}
