//go:build unix

package inplace_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestResultsAreRemembered(t *testing.T) {
	here := files{"ignored.old": "old", "ignored.same": "same", "ignored.guessed": "mine", "ignored.mine": "mine"}
	r := beginAs(t, inplace.Run{AllLocal: true, Sandboxed: true}, here, files{
		"task-1/ignored.old": "new", "task-1/ignored.same": "same", "task-1/ignored.guessed": "mine", "task-1/ignored.mine": "theirs",
		"task-1/new": "new", "task-1/code.py": "new", "task-1/log": "1", "task-2/log": "2",
	})
	r.PlacedList = project.PlacedList{Store: t.TempDir(), Start: r.root}
	must(t, r.PlacedList.Add(map[string]project.PlacedFile{filepath.Join(r.root, "ignored.old"): {}, filepath.Join(r.root, "ignored.same"): {}}))
	wantConflict(t, r.Put(nil, r.report))

	wantFiles(t, r.root, files{
		"ignored.old": "new", "ignored.same": "same", "ignored.guessed": "mine", "ignored.mine": "mine", "ignored.mine." + outName: "theirs",
		"new": "new", "code.py": "new",
	})
	wantFiles(t, r.Out, files{"replaced/ignored.old": "old", "task-1/ignored.mine": "theirs", "task-1/log": "1", "task-2/log": "2"})

	got := r.PlacedList.Files()
	for _, name := range []string{"ignored.old", "ignored.same", "new", "code.py"} {
		f, ok := got[filepath.Join(r.root, name)]
		if !ok || f.Sandboxed != (name == "code.py") {
			t.Errorf("the entry of %s is %+v, %t", name, f, ok)
		}
	}
	if len(got) != 4 {
		t.Errorf("the list has %v, want 4 files", got)
	}
}

// A process that is killed while it places files must not leave any that the list lacks.
func TestResultsAreRememberedBeforeTheyArePlaced(t *testing.T) {
	r := begin(t, nil, files{"task-1/new": "new"})
	r.PlacedList = project.PlacedList{Store: filepath.Join(r.state, "clock"), Start: r.root} // a file, so nothing can be recorded
	if err := r.Put(nil, r.report); err == nil {
		t.Error("Put succeeded without a list")
	}
	if _, err := os.Lstat(filepath.Join(r.root, "new")); err == nil {
		t.Error("the result was put in place")
	}
}

func TestStaleResultIsAnError(t *testing.T) {
	for _, tt := range []struct {
		name, file   string
		editedBefore bool // the user changed the result before the run
		editedDuring bool
		placedDuring bool // another run placed the result during the run
		want         error
	}{
		{name: "concurrent run", file: "x", placedDuring: true, want: inplace.ErrConflict},
		{name: "edit during the run", file: "x", editedDuring: true, want: inplace.ErrConflict},
		{name: "edited settings", file: "ignored.yaml", editedBefore: true, want: inplace.ErrConflict},
		{name: "edited data", file: "ignored-keypoints.csv", editedBefore: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := begin(t, files{tt.file: "old"}, files{"task-1/" + tt.file: "new"})
			r.PlacedList = project.PlacedList{Store: t.TempDir(), Start: r.root}
			if tt.placedDuring {
				files{tt.file: "other"}.write(t, r.root)
			}

			path := filepath.Join(r.root, tt.file)
			info, err := os.Lstat(path)
			must(t, err)
			placed := project.NewPlacedFile(info)
			if tt.editedBefore {
				placed.Size++
			}
			must(t, r.PlacedList.Add(map[string]project.PlacedFile{path: placed}))
			if tt.editedDuring {
				files{tt.file: "edited"}.write(t, r.root)
			}

			if err := r.Put(nil, r.report); !errors.Is(err, tt.want) {
				t.Errorf("Put() = %v, want %v", err, tt.want)
			}
		})
	}
}

// A local run would have added the line once more.
func TestAppendingToUnsentFileIsAConflict(t *testing.T) {
	as := inplace.Run{AllLocal: true, Appended: []string{"*.log"}}
	r := beginAs(t, as, files{"ignored.log": "x\n"}, files{"task-1/ignored.log": "x\n"})
	wantConflict(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"ignored.log": "x\n", "ignored.log." + outName: "x\n"})
}
