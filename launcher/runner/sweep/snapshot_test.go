package sweep

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// With --same, a sweep gets the files of the earlier run, and notices a change of the inputs at sites.
func TestSameReusesSnapshot(t *testing.T) {
	runs := t.TempDir()
	freeze := func(job *workload.Job, name string, list ...staging.Input) (*snapshot, *staging.Set) {
		dir := filepath.Join(runs, name)
		must(t, os.Mkdir(dir, 0o700))
		s, err := openSnapshot(job, dir, nil, ignore)
		must(t, err)
		built, err := staging.Build(t.Context(), list, staging.BuildOptions{Snapshot: s.data})
		must(t, err)
		set, err := s.freeze(t.Context(), built, func() (map[string]*inputs.OwnCopy, error) { return nil, nil })
		must(t, err)
		return s, set
	}

	file := filepath.Join(t.TempDir(), "data")
	must(t, os.WriteFile(file, []byte("first"), 0o600))
	first, original := freeze(new(workload.Job), "first", staging.Input{Src: file, Dst: "data"})
	first.freezeSiteInputs([]wire.SiteInput{{Path: "big", Stamp: wire.Stamp{Digest: wire.Digest{1}}}})
	must(t, errors.Join(first.save(), first.data.Close(), first.removeUnneeded(false), os.Remove(file)))

	second, reused := freeze(&workload.Job{EarlierRun: "first", Same: true}, "second")
	if !maps.Equal(contents(reused), contents(original)) {
		t.Errorf("got the files %v, want %v", contents(reused), contents(original))
	}
	if second.freezeSiteInputs([]wire.SiteInput{{Path: "big", Stamp: wire.Stamp{Digest: wire.Digest{2}}}}) == "" {
		t.Error("the changed input at a site was not noticed")
	}

	must(t, errors.Join(second.data.Close(), second.removeUnneeded(true)))
	if left, _ := filepath.Glob(filepath.Join(runs, "*", "*")); len(left) > 0 {
		t.Errorf("%q remain after all tasks are done", left)
	}
}

// contents returns the digest of each entry of a set, by path.
func contents(set *staging.Set) map[string]string {
	all := make(map[string]string)
	for f := range set.All() {
		all[f.Path] = contentDigest(*f)
	}
	return all
}
