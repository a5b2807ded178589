package runner

import (
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// A countError reports only the number of workers or tasks that failed.
type countError struct{ error }

func (e countError) Unwrap() error { return e.error }

// conclude writes the job's report, emits its last event and returns its result. All three have the same outcome, so
// every step that can fail must come before that event.
func (j *jobRun) conclude(end core.JobEnded, err error, summary sessionSummary) Result {
	j.origin.wait()
	found := j.results.Conclude()
	r := j.resultOf(end, err, found)

	if r.Out != "" {
		placeErr := j.putInPlace()
		if placeErr != nil && r.Exit == 0 {
			r.fail(placeErr)
		} else if placeErr != nil {
			j.events.Emit(record.ErrorWarning("", placeErr))
		}
		if placeErr == nil && j.origin.recordSuffices {
			_ = j.record.MarkRecorded() // without the mark, the run is only kept for longer
		}
	}

	if s := j.siteOut; s != nil {
		onlyProgramFailed := r.Outcome == record.OutcomeApp && s.err == nil && len(found.Undelivered) == 0
		sawAllResults := s.isNew && j.hasStarted() && (r.Exit == 0 || onlyProgramFailed)
		if sawAllResults {
			s.dir.WarnUnmatched()
		}
		if s.err != nil {
			r.fail(s.err)
		}
	}

	ranToEnd := r.Outcome == record.OutcomeOK || r.Outcome == record.OutcomeApp
	if ranToEnd && found.HasCancelled {
		r.Outcome = record.OutcomeCancelled
		r.Exit = record.ExitCancelled
	}

	for _, w := range found.Warnings {
		j.events.Emit(w)
	}
	if end.TimedOut && !j.resumable { // otherwise a site may still deliver the results
		j.events.Emit(record.Warned{
			Code: record.WarnStopTimedOut,
			Text: "some pilots did not deliver their results before the run ended, so finished work may be lost",
		})
	}
	j.warnings.Summarize()
	j.mounts.Advise(r.Exit)
	j.events.Flush()

	summarize := func(r Result) summaryWriter {
		last := j.lastEvent(r, end, err)
		report := j.report(last, found.Undelivered, summary.leftovers)
		return summaryWriter{last: last, report: report, session: summary, stateDir: j.dir}
	}
	summaries := summarize(r)
	switch {
	case r.Out == "":
		j.record.Journal.StopCopy()
		j.out.Discard()
		summaries.writeToState()
	case !j.job.Unlisted:
		if err := summaries.write(j.out); err != nil {
			r.fail(err)
			j.out.RemoveReports(j.name) // they may claim a success
			summaries = summarize(r)
			summaries.writeToState()
			_ = summaries.write(j.out) // r already has the reason why this may fail
		}
	}
	j.events.CloseWith(summaries.last)

	r.State = j.record.Path
	r.Status = j.record.Journal.Status()
	r.Report = summaries.report
	return r
}

// lastEvent returns the event that announces the result r of a job that has ended, or has failed with err.
func (j *jobRun) lastEvent(r Result, end core.JobEnded, err error) record.Event {
	last := record.RunEnded{
		Outcome: r.Outcome,
		Exit:    r.Exit,
		Out:     r.Out,
		Wall:    j.stopwatch.elapsed().Seconds(),
		Idle:    end.Idle.Seconds(),

		NotStarted: j.neverStarted(r),
		Attachable: j.resumable,
		CutShort:   end.TimedOut || j.cutShort || j.hurried,
	}
	if j.job.HasSiteOut() && !last.NotStarted {
		last.SiteOut = j.job.SiteOut.String()
	}
	last.SetError(r.Err)
	if err == nil {
		last.Stopped = format.SweepStopped(end.Reason)
		_, onlyCount := r.Err.(countError) //nolint:errorlint // a joined error has more to report
		last.Reported = onlyCount && (end.Outcome == record.OutcomeApp || last.Stopped.Text != "")
	}
	return record.Event{Time: time.Now(), Run: j.name, Data: last}
}

// resultOf returns the outcome of a job that has ended, or has failed with err. A job succeeds only if all
// its results are in the output directory.
func (j *jobRun) resultOf(end core.JobEnded, err error, found kind.Conclusion) Result {
	r := Result{
		Run:       j.name,
		Session:   j.sessionID,
		Resumable: j.resumable,
		Out:       j.out.Path,
		Outcome:   end.Outcome,
		Exit:      end.Exit,
		Err:       err,
	}
	if j.resumable {
		saved, _ := j.handover.keys.Job(j.name)
		r.Continues = saved.Ended == ""
	}

	if _, ok := errors.AsType[*inputs.UsageError](err); ok {
		r.Outcome = record.OutcomeUsage
		r.Exit = record.ExitUsage
	} else if end.Outcome == "" {
		r.Outcome = record.OutcomeSites
		r.Exit = record.ExitSites
	}

	if end.Outcome == record.OutcomeSites && errors.Is(err, staging.ErrChanged) { // the site is not at fault
		r.Outcome = record.OutcomeApp
	}

	hasReason := r.Outcome != record.OutcomeOK && !end.Reason.IsZero()
	if r.Err == nil && hasReason {
		r.Err = format.ReasonError(end.Reason)
		if end.Reason.Code == wire.ReasonWorkersFailed || end.Reason.Code == wire.ReasonTasksFailed {
			r.Err = countError{r.Err}
		}
	}

	refused := r.Outcome == record.OutcomeUsage && j.out.Unused()
	isEmpty := j.neverStarted(r) && j.out.Disposable() && !found.IsSteered
	if refused || isEmpty {
		r.Out = "" // discard the output directory, so that the user has nothing to remove before the next try
		return r
	}

	removed := j.out.Removed()
	if r.Exit == 0 && removed {
		r.fail(fmt.Errorf("the output directory %s was removed, and the results in it are lost", j.out.Path))
	}
	if r.Exit == 0 && found.Missing != nil {
		r.fail(found.Missing)
	}
	if found.Unwritten != nil && !removed {
		r.fail(found.Unwritten)
	}
	return r
}

// hasStarted reports whether the job's program has started anywhere.
func (j *jobRun) hasStarted() bool {
	return j.laterPass || (j.workers != nil && j.workers.started.Load())
}

// neverStarted reports whether a job with result r failed before its program started anywhere.
func (j *jobRun) neverStarted(r Result) bool {
	mayHaveRun := j.hasStarted() || j.job.Resume || j.resumable
	hasFailed := r.Exit != 0 && r.Outcome != record.OutcomeCancelled
	return hasFailed && !mayHaveRun
}

// fail records that a file is missing from the output directory, and turns a successful result into a
// failure.
func (r *Result) fail(err error) {
	r.Err = errors.Join(r.Err, err)
	if r.Exit == 0 || r.Outcome == record.OutcomeCancelled {
		r.Outcome = record.OutcomeSites
		r.Exit = record.ExitSites
	}
}

// report returns the final report of a job that is about to end with the event last.
func (j *jobRun) report(last record.Event, undelivered []record.Undelivered, leftovers []record.Leftover) record.Report {
	report := j.record.Journal.FinalReport(last)
	report.Name = j.job.RunName
	report.Command = j.job.CommandLine
	report.Commit = j.origin.recorder.Commit()
	report.Version = j.cfg.Version

	if leftovers != nil {
		report.Leftovers = leftovers
	}
	if report.Sweep != nil {
		report.Sweep.Undelivered = undelivered
		report.Sweep.Command = j.job.SweepCommand
		report.Sweep.UnnamedTasks = j.job.UnnamedTasks
	}
	if j.opts.Notes != nil {
		report.Notes = j.opts.Notes()
	}
	if j.outputs != nil { // nil if the session did not start
		j.outputs.ReportFiles(&report)
	}
	return report
}

// refuse returns the result of a job that ends before it has started.
func (j *jobRun) refuse(outcome record.Outcome, exit int, err error) Result {
	hasEnded := j.opts.Resolved != nil && j.opts.Resolved.ended // j.endedAs may not be set yet
	return Result{Run: j.name, Session: j.sessionID, Outcome: outcome, Exit: exit, Err: err, Continues: j.job.Resume && !hasEnded}
}
