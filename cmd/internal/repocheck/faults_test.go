package repocheck

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// A fault replaces one piece of text in a file.
type fault struct{ harm, file, correct, faulty string }

// faults lists faults that the default tests once missed.
var faults = []fault{
	{"a failed sync of results is ignored", "launcher/runner/sweep/recorder.go",
		"if syncErr != nil {", "if syncErr != nil && ctx.Err() != nil {"},
	{"results are acknowledged before they are recorded", "pilot/core/sweep/results.go",
		"for i := range p.unrecorded {", "for i := range 0 {"},
	{"rows are not synced", "launcher/results/state.go",
		"errors.Join(f.Close(), d.out.SyncFile(name))", "f.Close()"},
	{"results without a row are deleted", "launcher/runner/sweep/recorder.go",
		"if err := r.setRows(rows); err != nil {", "if err := r.setRows(rows); false {"},
	{"a failed task is recorded as done", "launcher/runner/sweep/table.go",
		"return int(e.Code)", "return 0"},
	{"attach loses the variables", "launcher/runner/takeover.go",
		"job.Env,", "nil,"},
	{"a site is ready before its hub has an order", "launcher/runner/readiness.go",
		"needed && r.ordered &&", "needed &&"},
	{"idle instances are not released", "pilot/core/idle.go",
		" || js.hosting.rented", ""},
	{"a hub deletes the results of its predecessor", "pilot/held/dir.go",
		"if HasRecords(dir) {", "if false {"},
	{"gc discards the results of a stopped run", "launcher/provision/cleanup/cleanup.go",
		" && info.Status.Exit == 0", ""},
	{"the last agent removes undelivered results", "pilot/host/sessiondir/dir.go",
		"if len(held.Paths(path)) > 0 {\n\t\treturn nil", "if false {\n\t\treturn nil"},
	{"an original is deleted before the hub has a copy", "pilot/executor/resultset.go",
		"if err == nil {\n\t\t\tr.copiedTo.Store(&hub)", "r.copiedTo.Store(&hub)\n\t\tif err == nil {"},
	{"an instance keeps files that cannot be sent", "pilot/executor/resultset_held.go",
		" && !r.x.Rented", ""},
	{"a stopped task that exits with 0 is done", "launcher/runner/sweep/table.go",
		"cmp.Or(int(e.Code), exitTerminated)", "cmp.Or(int(e.Code), 0)"},
}

// planted returns the text of the file with the fault.
func (f fault) planted(t *testing.T) string {
	text, err := fs.ReadFile(repository, f.file)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), f.correct); n != 1 {
		t.Fatalf("%s contains %q %d times, want once; update the fault %q", f.file, f.correct, n, f.harm)
	}
	return strings.Replace(string(text), f.correct, f.faulty, 1)
}

func TestFaultsApply(t *testing.T) {
	for _, f := range faults {
		f.planted(t)
	}
}

// Each fault fails a default test of its own package.
func TestPlantedFaults(t *testing.T) {
	long.Require(t)
	t.Setenv("ZORILLA_LONG", "")

	for _, f := range faults {
		t.Run(f.harm, func(t *testing.T) {
			dir := t.TempDir()
			faulty := filepath.Join(dir, "faulty.go")
			overlay := filepath.Join(dir, "overlay.json")
			text, err := json.Marshal(map[string]any{"Replace": map[string]string{f.file: faulty}})
			if err := errors.Join(err, os.WriteFile(faulty, []byte(f.planted(t)), 0o600), os.WriteFile(overlay, text, 0o600)); err != nil {
				t.Fatal(err)
			}

			cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-failfast", "./"+path.Dir(f.file))
			cmd.Dir = "../../.."
			if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), "--- FAIL") {
				t.Errorf("no test has failed; error %v\n%s", err, out)
			}
		})
	}
}
