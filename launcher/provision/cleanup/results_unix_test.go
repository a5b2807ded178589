//go:build unix

package cleanup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Results of which a host has the only copy are removed only on request. This
// test uses a real shell, since the scripts handle the user's data.
//
// It must not run in parallel. A child process that is being started would briefly hold the lock of
// another test's run, which would then count as running.
func TestResults(t *testing.T) {
	eachPlace(t, func(t *testing.T, kind record.Kind, isLocal bool) {
		for _, action := range []cleanup.Action{cleanup.Keep, cleanup.Discard} {
			t.Run(string(action), func(t *testing.T) {
				r, dir, result := runWithResult(t, t.TempDir(), kind, isLocal)

				var results []cleanup.Results
				switch action {
				case cleanup.Keep:
					results = r.wantGC(0, 0).Results
				case cleanup.Discard:
					r.opts.Runs = []string{string(session)}
					r.opts.Discard = agree
					results = r.wantGC(1, 0).Results
				}

				reported := len(results) == 1 && results[0].Action == action && results[0].Path == dir
				if !reported {
					t.Errorf("got %+v, want action %s for %s", results, action, dir)
				} else if results[0].Attach != "" {
					t.Errorf("got %+v, want no run to attach, because no job was saved", results)
				}
				if _, err := os.Stat(result); (err == nil) != (action == cleanup.Keep) {
					t.Errorf("stat of the result on the host: %v; want the file to exist only after Keep", err)
				}
				if _, err := os.Stat(filepath.Dir(filepath.Dir(dir))); kind == record.KindResults && (err == nil) != (action == cleanup.Keep) {
					t.Errorf("stat of the base directory: %v; want it to exist only after Keep", err)
				}
			})
		}
	})
}

// Only after a successful run are the results at a hub known to be copies, which gc removes without asking.
func TestResultsOfEndedRun(t *testing.T) {
	for _, end := range []record.RunEnded{
		{Outcome: record.OutcomeOK},
		{Outcome: record.OutcomeInterrupted, Exit: record.ExitInterrupted},
		{Outcome: record.OutcomeSites, Exit: record.ExitSites},
	} {
		r, _, result := runWithResult(t, t.TempDir(), record.KindDir, false)
		must(t, r.run.Journal.Write(record.Event{Time: time.Now(), Run: string(session), Data: end}))

		r.gc()
		if _, err := os.Stat(result); (err == nil) != (end.Exit != 0) {
			t.Errorf("outcome %s: stat of the result returned %v", end.Outcome, err)
		}
	}
}

// Results in a directory that another user could have made are neither reported nor removed.
func TestForgedResults(t *testing.T) {
	eachPlace(t, func(t *testing.T, kind record.Kind, isLocal bool) {
		scratch := t.TempDir()
		elsewhere := filepath.Join(t.TempDir(), "base")
		r, _, result := runWithResult(t, scratch, kind, isLocal)
		must(t, os.Rename(filepath.Join(scratch, "base"), elsewhere))
		must(t, os.Symlink(elsewhere, filepath.Join(scratch, "base")))

		for _, run := range r.gc().Runs {
			if len(run.Results)+len(run.Left) > 0 {
				t.Errorf("got %+v, want neither results nor leftovers", run)
			}
		}
		if _, err := os.Stat(result); err != nil {
			t.Errorf("a file behind the link was removed: %v", err)
		}
	})
}

// eachPlace runs a test for both kinds of directory with results.
func eachPlace(t *testing.T, test func(t *testing.T, kind record.Kind, isLocal bool)) {
	t.Run("parked local", func(t *testing.T) { test(t, record.KindResults, true) })
	t.Run("parked shell", func(t *testing.T) { test(t, record.KindResults, false) })
	t.Run("held shell", func(t *testing.T) { test(t, record.KindDir, false) })
}

// runWithResult returns a run that has left one result file in a directory below scratch/base.
func runWithResult(t *testing.T, scratch string, kind record.Kind, isLocal bool) (r *deadRun, dir, result string) {
	dir = filepath.Join(scratch, "base", sessiondir.Name(session))
	if kind == record.KindResults {
		dir = filepath.Join(scratch, "base", "results-"+string(session), "job")
	}
	result = filepath.Join(dir, held.DirPrefix+"1", held.RecordPrefix+"1")
	must(t, os.MkdirAll(filepath.Dir(result), 0o700))
	must(t, disk.NewUmask(0o022).WriteFile(disk.Paths{}, result, []byte("42")))

	r = newRun(t)
	r.opts.Backends = []gat.Backend{local.Backend{}}
	r.made(record.Resource{Site: "here", Kind: record.KindLogin, Details: record.Details{URLs: []string{"local:"}}})
	r.made(record.Resource{Site: "here", Kind: kind, Local: isLocal, Details: record.Details{Path: dir}})
	return r, dir, result
}
