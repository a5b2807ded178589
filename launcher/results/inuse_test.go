//go:build unix

package results

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestFileInUseAmongOlderResults(t *testing.T) {
	for _, tt := range []struct {
		name        string
		heldFor     time.Duration
		inPlace     bool
		want        files
		substitutes int
		err         error
	}{
		{name: "briefly", heldFor: time.Second, want: files{"a.csv": "new", "model": "new"}},
		{name: "to the end", heldFor: time.Hour, want: files{"a.csv": "old", "a.csv~2": "new", "model": "new"}, substitutes: 1},
		{name: "in place", heldFor: time.Hour, inPlace: true, want: files{"a.csv": "old"}, err: syscall.EBUSY},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, w *fixture) {
				older := &fstest.MapFile{Data: []byte("old")}
				newer := &fstest.MapFile{Data: []byte("new")}
				from := filepath.Join(w.out.Path, "from")
				to := filepath.Join(w.out.Path, "task-1")
				w.must(os.CopyFS(to, fstest.MapFS{"a.csv": older, "log": older, "model": older}))
				w.must(os.CopyFS(from, fstest.MapFS{"a.csv": newer, "model": newer}))
				w.outputs.cfg.InPlace = tt.inPlace

				released := time.Now().Add(tt.heldFor)
				err := w.outputs.replaceEntries("task-1", from, func(root *os.Root, name string) error {
					if path.Base(name) == "a.csv" && time.Now().Before(released) {
						return &fs.PathError{Op: "remove", Path: name, Err: syscall.EBUSY}
					}
					return disk.RemoveBelow(root, name)
				})
				if !errors.Is(err, tt.err) {
					t.Errorf("got the error %v, want %v", err, tt.err)
				}

				got := files{}
				entries, err := os.ReadDir(to)
				w.must(err)
				for _, e := range entries {
					text, err := os.ReadFile(filepath.Join(to, e.Name()))
					w.must(err)
					got[e.Name()] = string(text)
				}
				var report record.Report
				w.outputs.ReportFiles(&report)
				if !maps.Equal(got, tt.want) || len(report.Substitutes) != tt.substitutes {
					t.Errorf("got %v and the substitutes %v, want %v and %d", got, report.Substitutes, tt.want, tt.substitutes)
				}

				synctest.Wait()
				w.locked(func() {
					if want := 2 * tt.substitutes; w.warnings != want { // one for the outdated file, and one for the substitute
						t.Errorf("got %d warnings, want %d", w.warnings, want)
					}
				})
			})
		})
	}
}
