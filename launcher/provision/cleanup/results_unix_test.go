//go:build unix

package cleanup_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Results of which a host has the only copy are removed only after a fetch or on request. This
// test uses a real shell, since the scripts handle the user's data.
//
// It must not run in parallel. A child process that is being started would briefly hold the lock of
// another test's run, which would then count as running.
func TestResults(t *testing.T) {
	eachPlace(t, func(t *testing.T, kind record.Kind, isLocal bool) {
		for _, action := range []cleanup.Action{cleanup.Keep, cleanup.Discard, "collect"} {
			t.Run(string(action), func(t *testing.T) {
				r, dir, result := runWithResult(t, t.TempDir(), kind, isLocal)

				var results []cleanup.Results
				switch action {
				case cleanup.Keep:
					results = r.wantGC(0, 0).Results
				case cleanup.Discard:
					r.opts.Runs, r.opts.Discard = []string{string(session)}, agree
					results = r.wantGC(1, 0).Results
				default:
					downloads, err := r.collect()
					must(t, err)
					if data, err := os.ReadFile(filepath.Join(downloads[0].Dir, finishedWorker, "result")); string(data) != "42" {
						t.Errorf("the copy has %q (%v), want 42", data, err)
					}
				}

				reported := len(results) == 1 && results[0].Action == action && results[0].Path == dir
				if action != "collect" && !reported {
					t.Errorf("got %+v, want action %s for %s", results, action, dir)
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

// The host keeps its results until their copy is on the disk. Like TestResults, this test must not run in parallel.
func TestCollectSyncsBeforeRemoval(t *testing.T) {
	for _, kind := range []record.Kind{record.KindResults, record.KindDir} {
		t.Run(string(kind), func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
				r, _, result := runWithResult(t, t.TempDir(), kind, true)
				drive := disktest.New(t, r.run.Ledger.Header().Out)
				drive.FailAt(n)
				r.opts.System = drive
				_, err := r.collect()

				synced, _ := filepath.Glob(filepath.Join(drive.Synced(), "*", finishedWorker, "result"))
				if _, statErr := os.Stat(result); statErr != nil && len(synced) == 0 {
					t.Error("the host has lost a result that is not synced")
				}
				if (err != nil) != drive.HasFailed() {
					t.Errorf("got the error %v; a sync has failed: %v", err, drive.HasFailed())
				}
				return drive
			})
		})
	}
}

// Results in a directory that another user could have made are neither reported, collected nor removed.
func TestForgedResults(t *testing.T) {
	eachPlace(t, func(t *testing.T, kind record.Kind, isLocal bool) {
		scratch, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "base")
		r, _, result := runWithResult(t, scratch, kind, isLocal)
		must(t, os.Rename(filepath.Join(scratch, "base"), elsewhere))
		must(t, os.Symlink(elsewhere, filepath.Join(scratch, "base")))

		if downloads, err := r.collect(); len(downloads) > 0 || (err != nil && !errors.Is(err, cleanup.ErrGone)) {
			t.Errorf("Collect = %+v, %v; want no download", downloads, err)
		}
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

// eachPlace runs a test for both kinds of directory with results, at the local site and through a shell.
func eachPlace(t *testing.T, test func(t *testing.T, kind record.Kind, isLocal bool)) {
	for _, kind := range []record.Kind{record.KindResults, record.KindDir} {
		t.Run(string(kind)+" local", func(t *testing.T) { test(t, kind, true) })
		t.Run(string(kind)+" shell", func(t *testing.T) { test(t, kind, false) })
	}
}

const finishedWorker = sessiondir.FinishedPrefix + "0"

// runWithResult returns a run that has left one result file in a directory below scratch/base.
func runWithResult(t *testing.T, scratch string, kind record.Kind, isLocal bool) (r *deadRun, dir, result string) {
	dir = filepath.Join(scratch, "base", sessiondir.Name(session))
	if kind == record.KindResults {
		dir = filepath.Join(scratch, "base", "results-"+string(session), "job")
	}
	result = filepath.Join(dir, finishedWorker, "result")
	must(t, os.MkdirAll(filepath.Dir(result), 0o700))
	must(t, disk.NewUmask(0o022).WriteFile(disk.Paths{}, result, []byte("42")))

	r = newRun(t)
	r.opts.Backends = []gat.Backend{local.Backend{}}
	r.made(record.Resource{Site: "here", Kind: record.KindLogin, Details: record.Details{URLs: []string{"local:"}}})
	r.made(record.Resource{Site: "here", Kind: kind, Local: isLocal, Details: record.Details{Path: dir}})
	return r, dir, result
}

// An entry of an output directory at a site is replaced completely or not at all. Like TestResults, this test must not
// run in parallel.
func TestSiteOut(t *testing.T) {
	r, at, from := newRun(t), t.TempDir(), t.TempDir()
	info := record.RunInfo{Header: r.run.Ledger.Header()}
	r.opts.Backends = []gat.Backend{local.Backend{}}
	r.made(record.Resource{Site: "here", Kind: record.KindLogin, Details: record.Details{URLs: []string{"local:"}}})
	r.made(record.Resource{Site: "here", Kind: record.KindOut, Details: record.Details{Path: at, Out: info.Header.Out, Keep: true}})
	r.run.Close()

	must(t, disk.NewUmask(0o007).MkdirAll(disk.Paths{}, filepath.Join(at, "runs", info.Header.Run), 0o777))
	out, err := cleanup.OpenSiteOut(t.Context(), r.opts, info, disk.NewUmask(0o022))
	must(t, err)
	defer out.Close()

	result := filepath.Join(from, "result")
	must(t, disk.NewUmask(0o022).WriteFile(disk.Paths{}, result, []byte("42")))
	must(t, out.Put(t.Context(), "task-1", map[string]string{"older": result}))
	must(t, out.Put(t.Context(), "task-1", map[string]string{".": from}))
	must(t, out.Put(t.Context(), "tasks.csv", map[string]string{".": result}))
	if out.Put(t.Context(), "task-1", map[string]string{"other": result + ".missing"}) == nil {
		t.Error("an incomplete upload has succeeded")
	}
	must(t, os.Remove(filepath.Join(at, "runs", info.Header.Run)))
	if out.Put(t.Context(), "task-1", nil) == nil {
		t.Error("an upload to the directory of another run has succeeded")
	}

	for name, want := range map[string]string{"task-1/result": "42", "task-1/stdout": "", "tasks.csv": "42"} {
		if data, err := os.ReadFile(filepath.Join(at, name)); err != nil || string(data) != want {
			t.Errorf("%s has %q (%v), want %q", name, data, err, want)
		}
	}
	if got, err := os.Stat(filepath.Join(at, "task-1/result")); err != nil || got.Mode() != 0o660 {
		t.Errorf("got %+v (%v), want a result with mode 0660", got, err)
	}
	for _, name := range []string{"task-1/older", ".zorilla-part"} {
		if _, err := os.Stat(filepath.Join(at, name)); err == nil {
			t.Errorf("%s still exists", name)
		}
	}
}
