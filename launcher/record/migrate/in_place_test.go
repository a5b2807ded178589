package migrate_test

import (
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

type oldPlaced struct {
	Size     int64
	Modified time.Time
	WasUsers bool
}

// oldestHistory has the fields of b0f60f71 that the tests need.
type oldestHistory struct {
	Placed map[string]oldPlaced
	Moved  map[string]string
	Out    string
}

func readConverted(t *testing.T, out string, old any) *project.SweepHistory {
	t.Helper()
	f, err := os.Create(filepath.Join(out, migrate.InPlaceFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(gob.NewEncoder(f).Encode(old), f.Close()); err != nil {
		t.Fatal(err)
	}
	h, err := project.ReadSweepHistory(out)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// A task has written "10" to x, and the project has moved since.
func TestInPlaceWithoutOriginals(t *testing.T) {
	const (
		result   = "result"
		users    = "user's"
		restored = "restored"
		unknown  = "unknown"
	)
	const second = "out/runs/bbbbbbbb/run.json"
	const rerun = `{"earlier_run":"aaaaaaaa"}`
	sums := func(text string) string { return fmt.Sprintf("%x  x\n", sha256.Sum256([]byte(text))) }

	for name, tt := range map[string]struct {
		wasUsers bool
		files    map[string]string
		want     string
	}{
		"new file":              {false, nil, result},
		"result of both runs":   {false, map[string]string{second: rerun, "out/replaced/x": "1"}, result},
		"one run":               {true, map[string]string{"out/replaced/x": "1"}, restored},
		"backup deleted":        {true, nil, unknown},
		"two runs":              {true, map[string]string{second: rerun, "out/replaced/x": "1"}, unknown},
		"backup has the digest": {true, map[string]string{second: rerun, "out/replaced/x": "1", "out/runs/aaaaaaaa/inputs.sha256": sums("1")}, restored},
		"same content":          {true, map[string]string{"out/runs/aaaaaaaa/inputs.sha256": sums("10")}, users},
		"edited since":          {true, map[string]string{"x": "mine"}, users},
		"result of a stage":     {false, map[string]string{second: rerun, "out/runs/aaaaaaaa/shared-inputs.csv": "kind,file\nresult,x\n"}, unknown},
	} {
		top := project.Real(t.TempDir())
		disktest.Write(t, top, map[string]string{"x": "10", "out/runs/aaaaaaaa/run.json": "{}", "out/runs/aaaaaaaa/shared-inputs.csv": "kind,file\n"})
		disktest.Write(t, top, tt.files)
		file := filepath.Join(top, "x")
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}

		was := filepath.Join(top, "elsewhere", "x")
		h := readConverted(t, filepath.Join(top, "out"), oldestHistory{
			Placed: map[string]oldPlaced{was: {2, info.ModTime(), tt.wasUsers}},
			Moved:  map[string]string{"task-1/x": was},
			Out:    filepath.Join(top, "elsewhere", "out"),
		})

		got := restored
		switch {
		case h.IsResult(file):
			got = result
		case !h.IsReplaced(file):
			got = users
		case h.BackupOf(file) == "":
			got = unknown
		}
		if got != tt.want {
			t.Errorf("%s: the file is %s, want %s", name, got, tt.want)
		}
	}
}

// A later release has stored that no input was replaced.
func TestInPlaceWithOriginals(t *testing.T) {
	top := project.Real(t.TempDir())
	out := filepath.Join(top, "out")
	file := filepath.Join(top, "x")
	disktest.Write(t, top, map[string]string{"x": "10", "out/replaced/x": "1"})

	h := readConverted(t, out, struct {
		Placed    map[string]oldPlaced
		Originals map[string]project.Original
		Out       string
	}{Placed: map[string]oldPlaced{file: {Size: 2}}, Out: out})
	if err := h.Save(0); err != nil || !h.IsResult(file) {
		t.Errorf("got the history %+v, %v", h, err)
	}
	if _, err := migrate.InPlace(out); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after the history was saved, the old one gives the error %v", err)
	}
}
