package workload_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A rerun must not repeat a finished row as a new task because the stored sweep has other values for it.
func TestRerunOfStoredSheet(t *testing.T) {
	for _, c := range []struct {
		text      string
		ids, more []string
		matches   bool
	}{
		{"id,note\nA, x\n#B,y\n", []string{"A", "#B"}, []string{" x", "y"}, true},
		{"id,note\nA,\"\nB,\"\n", []string{"A"}, []string{"\nB,"}, false},
	} {
		dir := newProject(t)
		if err := os.WriteFile(filepath.Join(dir, "s.csv"), []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		earlier := &workload.Earlier{
			Run:   "abcdefgh",
			Out:   t.TempDir(),
			Lists: map[string][]byte{"s.csv": []byte(c.text)},
			Sweep: &tasks.Sweep{Params: []tasks.Param{{Name: "id", Column: true, Values: c.ids}, {Name: "note", Column: true, Joined: true, Values: c.more}}},
		}
		spec := workload.Spec{Dir: dir, Table: "s.csv", Command: []string{"echo", "{id}"}}

		job, err := workload.Resolve(workload.FullSpec{Spec: spec, Earlier: earlier}, workload.Target{})
		switch {
		case !c.matches:
			if err == nil || !strings.Contains(err.Error(), "--same") {
				t.Errorf("%q: got %v, want a refusal that offers --same", c.text, err)
			}
		case err != nil:
			t.Errorf("%q: %v", c.text, err)
		case job.Added != 0 || len(job.Unnamed) > 0:
			t.Errorf("%q: %d tasks were added, and %v are no longer named", c.text, job.Added, job.Unnamed)
		}
	}
}
