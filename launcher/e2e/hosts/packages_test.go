package hosts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// A host without uv and without access to a package index gets the packages from the launcher. With a cache,
// the next run uses the same installation.
func TestPackages(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	site := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n", b.URL(farm.Plain))
	command := []string{"python3", "-c", "import small, sys; print(small.word, sys.prefix)"}
	found, err := software.Find(software.Options{Command: command, Dir: e2e.LockedProject(t), Cache: filepath.Join(t.TempDir(), "cache")})
	if err != nil {
		t.Fatal(err)
	}
	here := t.TempDir() // this machine has another version of the package
	if err := os.Mkdir(filepath.Join(here, "small-0.9.dist-info"), 0o700); err != nil {
		t.Fatal(err)
	}
	found[0].Dirs = []string{here}
	job := workload.Job{App: command[0], Args: command[1:], Runtime: "command", Workers: 2, Packages: found}
	var places []string
	for _, keep := range []string{"cache = '20GB'\n", "cache = '20GB'\n", ""} {
		r, events := b.Run(job, site+keep, nil)
		e2e.WantOK(t, r)
		word, place, _ := strings.Cut(strings.TrimSpace(b.Stdout(r, 0)), " ")
		if word != "installed" || b.Stdout(r, 1) != b.Stdout(r, 0) {
			t.Errorf("the workers printed %q and %q", b.Stdout(r, 0), b.Stdout(r, 1))
		}
		var reported int64
		for _, e := range events {
			if p, ok := e.Data.(record.PackagesFound); ok && p.Step == "" {
				reported = p.Bytes
			}
		}
		if reported == 0 {
			t.Error("no event reports the size of the packages")
		}
		want := inventory.Difference{Ecosystem: inventory.Python, Name: "small", Change: inventory.OtherVersion, Reference: "0.9", Installed: "1.0"}
		if len(r.Report.Packages) != 1 || !slices.Contains(r.Report.Packages[0].Differences, want) {
			t.Errorf("the report has the packages %+v, want the difference %+v", r.Report.Packages, want)
		}
		places = append(places, place)
		b.WantNoLocalLeftovers(r.Run)
	}
	if places[0] != places[1] || places[0] == places[2] {
		t.Errorf("installed at %s", strings.Join(places, ", then at "))
	}
	// The files that are kept for later runs, including the pilot, are all in the user's directory.
	dir := places[0][:strings.Index(places[0], "/packages/")]
	e2e.OnHost(t, farm.Plain, `cd "$1" && chmod -R u+w packages && find packages files hosts pilot-* -delete; rmdir "$1" 2>/dev/null || ls "$1"`, dir)
}
