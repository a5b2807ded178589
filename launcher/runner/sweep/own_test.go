package sweep

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging"
)

const someRun = "abcdefgh"

// A task whose files were too large to copy runs only if the files are unchanged.
func TestUncopiedOwnFiles(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"unchanged": nil,
		"written":   func(dir string) error { return os.WriteFile(filepath.Join(dir, "a"), []byte("edited"), 0o600) },
		"added":     func(dir string) error { return os.WriteFile(filepath.Join(dir, "b"), nil, 0o600) },
		"renamed":   func(dir string) error { return os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, "b")) },
		"removed":   os.RemoveAll,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			state := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "a"), []byte("first"), 0o600); err != nil {
				t.Fatal(err)
			}
			reader := &inputs.Reader{Job: new(workload.Job), OutDir: state, RunsDir: filepath.Join(state, "runs")}
			reader.Adapter = inputs.NewAdapter(reader.Job, "")
			c := &inputs.OwnCopy{Inputs: []staging.Input{{Src: dir, Dst: "data"}}}
			c.Stamp, _ = stampOf(c.Inputs, reader.Excluded())
			out, err := record.LockOut(state, 0)
			must(t, err)
			defer out.Close()
			own := &ownInputs{
				record: &ownRecord{out: out, run: someRun},
				tasks:  &tasks.Sweep{Params: []tasks.Param{{Values: []string{"data"}}}},
				reader: reader,
				copies: map[string]*inputs.OwnCopy{"data": c},
			}
			if change != nil {
				if err := change(dir); err != nil {
					t.Fatal(err)
				}
			}
			entries, refusal := own.entries(t.Context(), 0)
			if change == nil && (refusal != "" || len(entries) != 2) {
				t.Errorf("got %d entries and the refusal %q, want the directory and its file", len(entries), refusal)
			}
			versions, err := readOwnRecord(state, someRun)
			if isRecorded := versions["data"] != nil; err != nil || isRecorded != (change == nil) {
				t.Errorf("the record of the inputs is %v, %v; want the files only if the task runs", versions, err)
			}
			if change != nil && !strings.Contains(refusal, "data") {
				t.Errorf("got the refusal %q, want one that names the input", refusal)
			}
		})
	}
}

// Only the first rerun reads a file whose metadata has changed, until it changes again.
func TestTouchedFileIsReadOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "data")
	cache := t.TempDir()
	must(t, os.WriteFile(file, []byte("first"), 0o600))
	each := &eachFiles{job: new(workload.Job), own: map[string]ownFile{file: {src: file, at: "data"}}}
	own := each.copyOf(each.own[file])
	lists, err := readOwn(t.Context(), []*inputs.OwnCopy{own}, staging.BuildOptions{})
	must(t, err)
	was := &ownVersion{stamp: "older", files: []ownDigest{{localName(file, own, lists[0][0]), contentDigest(lists[0][0].File)}}}

	rerun := func() (isChanged, isRead bool) {
		adapt := func(f staging.LocalFile) (staging.LocalFile, error) { isRead = true; return f, nil }
		finder := changeFinder{
			each:     each,
			history:  new(project.SweepHistory),
			accepted: newAcceptedChanges(cache, false),
			touched:  openTouchedCache(cache, "out"),
			build:    func() staging.BuildOptions { return staging.BuildOptions{Adapt: adapt} },
		}
		changed, err := finder.compare(t.Context(), ownUse{someRun, file}, was)
		must(t, err)
		finder.touched.save()
		return changed != "", isRead
	}
	for i := range 3 {
		if isChanged, isRead := rerun(); isChanged || isRead != (i == 0) {
			t.Errorf("rerun %d: changed = %v, read = %v", i, isChanged, isRead)
		}
	}
	must(t, os.WriteFile(file, []byte("second"), 0o600))
	if isChanged, _ := rerun(); !isChanged {
		t.Error("the cache hides a change")
	}
}
