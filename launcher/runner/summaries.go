package runner

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

// A sessionSummary is what a session that ends with a job adds to that job's summaries. It is empty if the session
// continues.
type sessionSummary struct {
	leftovers []record.Leftover // the resources that may remain at the sites
	record    *record.Dir       // the source of the receipt; nil if the session has had other jobs
}

// writeReceipt writes the session's receipt to out, if the job gets one.
func (s sessionSummary) writeReceipt(out *record.Out, last record.Event) error {
	if s.record == nil {
		return nil
	}
	s.record.Operations.Flush()
	return receipt.Write(out, s.record, last)
}

// A summaryWriter writes the report of a job that has ended, and the receipt if the job gets one.
type summaryWriter struct {
	last     record.Event // the job's last event, which is not in its journal yet
	report   record.Report
	session  sessionSummary
	stateDir string
}

// write writes the summaries to the output directory.
func (w summaryWriter) write(out *record.Out) error {
	if err := w.writeReport(out); err != nil || out.Removed() {
		return err
	}
	if err := w.session.writeReceipt(out, w.last); err != nil {
		return err
	}
	return out.KeepReports(w.report.Run)
}

// writeReport writes report.json. If that fails, it writes the report to the run's state directory,
// because the report says how to fetch the results that could not be written either.
func (w summaryWriter) writeReport(out *record.Out) error {
	err := out.WriteReport(w.report)
	if err == nil {
		return nil
	}

	root, openErr := os.OpenRoot(w.stateDir)
	if openErr == nil {
		defer root.Close()
		state := &record.Out{Root: root}
		if state.WriteReport(w.report) == nil {
			err = fmt.Errorf("the report was saved as %s instead: %w", filepath.Join(w.stateDir, "report.json"), err)
		}
	}

	if out.Removed() {
		return nil // the user was already warned that the output directory was removed
	}
	return err
}

// writeToState writes the summaries of a job without a usable output directory to its state directory. Errors are
// ignored, because both can be derived from the events there.
func (w summaryWriter) writeToState() {
	root, err := os.OpenRoot(w.stateDir)
	if err != nil {
		return
	}
	defer root.Close()

	state := &record.Out{Root: root}
	_ = state.WriteReport(w.report)
	_ = w.session.writeReceipt(state, w.last)
}
