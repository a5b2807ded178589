package hosts_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
)

// A host that reaches no registry, and has no uv, gets packages once, and still has them in the next run where it
// may keep them.
func TestPackages(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	site := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain))
	command := []string{"python3", "-c", "import small, sys; print(small.word, sys.prefix)"}
	found, err := packages.Find(packages.Options{Command: command, Dir: e2e.Locked(t), Cache: filepath.Join(t.TempDir(), "cache")})
	if err != nil {
		t.Fatal(err)
	}
	job := workload.Job{App: command[0], Args: command[1:], Runtime: "command", Workers: 2, Packages: found}
	var places []string
	for _, keep := range []string{"keep = true\n", "keep = true\n", ""} {
		r, events := b.Run(job, site+keep, nil)
		e2e.WantOK(t, r)
		word, place, _ := strings.Cut(strings.TrimSpace(b.Stdout(r, 0)), " ")
		if word != "installed" || b.Stdout(r, 1) != b.Stdout(r, 0) {
			t.Errorf("the workers print %q and %q", b.Stdout(r, 0), b.Stdout(r, 1))
		}
		var told int64
		for _, e := range events {
			if p, ok := e.Data.(record.PackagesFound); ok && p.Step == "" {
				told = p.Bytes
			}
		}
		if told == 0 {
			t.Error("nothing is told of packages")
		}
		places = append(places, place)
		b.NothingHere(r.Run)
	}
	if places[0] != places[1] || places[0] == places[2] {
		t.Errorf("installed at %s", strings.Join(places, ", then at "))
	}
	// What is kept for later runs, the pilot too, is in a directory of the user's.
	dir := places[0][:strings.Index(places[0], "/packages/")]
	e2e.OnHost(t, farm.Plain, `cd "$1" && chmod -R u+w packages && find packages files pilot-* -delete; rmdir "$1" 2>/dev/null || ls "$1"`, dir)
}
