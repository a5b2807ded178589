package results

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestRecordsForSite(t *testing.T) {
	const run = "runs/abcdefgh/"
	want := []string{run + "report.json", run + "run.json", run + "take-over-1-inputs.sha256", "tasks.csv"}
	private := []string{
		"runs/tasks.jsonl", "runs/result-files.jsonl", "runs/in-place.json",
		run + "request.json", run + "events.jsonl", run + "events.jsonl.gz", run + "changes.patch", run + "shared-inputs.csv",
	}
	out := t.TempDir()
	for _, name := range slices.Concat(want, private) {
		disktest.Write(t, out, map[string]string{name: "x"})
	}

	built, err := staging.Build(t.Context(), recordFiles(out), staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	entries, err := built.Entries()
	var got []string
	for _, e := range entries {
		if disktest.Read(out, filepath.FromSlash(e.File.Path)) != "" {
			got = append(got, e.File.Path)
		}
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}
