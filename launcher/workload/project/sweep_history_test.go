package project_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestHistoryMovesWithProject(t *testing.T) {
	top := project.Real(t.TempDir())
	h, err := project.ReadSweepHistory(filepath.Join(top, "a", "out"))
	if err != nil {
		t.Fatal(err)
	}
	h.Placed[filepath.Join(top, "a", "d", "x\xff")] = project.SweepFile{Size: 1, ModTime: 2}
	if err := h.Save(0); err != nil {
		t.Fatal(err)
	}
	want := `{"v":1,"placed":{"../d/x` + "\uFFFDff" + `":{"size":1,"modified":2}}}` + "\n"
	if got := disktest.Read(top, "a/out/runs/in-place.json"); got != want {
		t.Errorf("the file has %s, want %s", got, want)
	}

	if err := os.Rename(filepath.Join(top, "a"), filepath.Join(top, "b")); err != nil {
		t.Fatal(err)
	}
	h, err = project.ReadSweepHistory(filepath.Join(top, "b", "out"))
	if err != nil || !h.IsResult(filepath.Join(top, "b", "d", "x\xff")) {
		t.Errorf("got the history %+v, %v", h, err)
	}
}

func TestInvalidHistory(t *testing.T) {
	for _, text := range []string{
		``,
		`{}`,
		`{"v":2}`,
		`{"v":1,"moved":{"task-1/../../x":"../x"}}`,
		`{"v":1,"moved":{"runs/tasks.jsonl":"../x"}}`,
		`{"v":1,"originals":{"../x":{"backup":"replaced/../../.env"}}}`,
		`{"v":1,"originals":{"../x":{"backup":"runs/abcdefgh/changes.patch"}}}`,
	} {
		out := t.TempDir()
		disktest.Write(t, out, map[string]string{"runs/in-place.json": text})
		if _, err := project.ReadSweepHistory(out); err == nil {
			t.Errorf("the history %s was accepted", text)
		}
	}
}

func TestBackupStaysInOutputDirectory(t *testing.T) {
	top := project.Real(t.TempDir())
	out := filepath.Join(top, "out")
	disktest.Write(t, top, map[string]string{"private/x": "", "out/replaced/x": "", "out/replaced/.env": ""})
	for name, target := range map[string]string{"dir": "private", "link": "private/x"} {
		if err := os.Symlink(filepath.Join(top, target), filepath.Join(out, "replaced", name)); err != nil {
			t.Skip(err) // Windows may forbid links
		}
	}

	input := filepath.Join(top, "x")
	for backup, want := range map[string]bool{"replaced/x": true, "replaced/dir/x": false, "replaced/link": false, "replaced/.env": false, "": false} {
		h := &project.SweepHistory{Out: out, Originals: map[string]project.Original{input: {Backup: backup}}}
		if got := h.BackupOf(input); (got != "") != want {
			t.Errorf("the backup %q leads to %q", backup, got)
		}
	}
}
