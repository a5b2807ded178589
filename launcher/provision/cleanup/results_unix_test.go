//go:build unix

package cleanup_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Results of which a host has the only copy are removed only after a fetch or on request. This
// test uses a real shell, since the scripts handle the user's data.
//
// It must not run in parallel. A child process that is being started would briefly hold the lock of
// another test's run, which would then count as running.
func TestResults(t *testing.T) {
	for _, kind := range []record.Kind{record.KindResults, record.KindDir} {
		for name, action := range map[string]cleanup.Action{"keep": cleanup.Keep, "fetch": cleanup.Fetch, "discard": cleanup.Discard} {
			t.Run(string(kind)+" "+name, func(t *testing.T) {
				const worker = sessiondir.FinishedPrefix + "0"
				dir := filepath.Join(t.TempDir(), "scratch", "base", sessiondir.Name(session))
				result := filepath.Join(dir, worker, "result")
				must(t, os.MkdirAll(filepath.Dir(result), 0o700))
				must(t, os.WriteFile(result, []byte("42"), 0o600))

				r := newRun(t)
				r.opts.Backends = []gat.Backend{local.Backend{}}
				if action != cleanup.Keep { // keeping is the default
					r.opts.Decide = func(context.Context, cleanup.Results) cleanup.Action { return action }
				}
				r.made(record.Resource{Site: "here", Kind: record.KindLogin, Details: record.Details{URLs: []string{"local:"}}})
				r.made(record.Resource{Site: "here", Kind: kind, Local: true, Details: record.Details{Path: dir}})
				removed := 1
				if action == cleanup.Keep {
					removed = 0
				}
				results := r.wantGC(removed, 0).Results
				if len(results) != 1 || results[0].Action != action || results[0].Path != dir {
					t.Fatalf("got %+v, want action %d for %s", results, action, dir)
				}
				if _, err := os.Stat(result); (err == nil) != (action == cleanup.Keep) {
					t.Errorf("stat of the result on the host: %v; want the file to exist only after Keep", err)
				}
				if action == cleanup.Fetch {
					if data, err := os.ReadFile(filepath.Join(results[0].Fetched, worker, "result")); string(data) != "42" {
						t.Errorf("the fetched copy has %q (%v), want 42", data, err)
					}
				}
			})
		}
	}
}
