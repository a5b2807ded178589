package inputs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

func TestStartBytes(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "data"), make([]byte, size), 0o600))
	scanned, err := project.New(project.Options{WorkDir: dir, ReadsDir: true})
	must(t, err)
	must(t, scanned.Scan())

	at := func(site string, isDir bool) []sitefiles.File {
		return []sitefiles.File{{Path: sites.Path{Site: site, Path: "/data"}, Size: size, IsDir: isDir}}
	}
	for name, c := range map[string]struct {
		job  workload.Job
		want int64
	}{
		"nothing":                   {workload.Job{}, 0},
		"project":                   {workload.Job{Project: scanned}, size},
		"local directory":           {workload.Job{Inputs: []workload.Input{{Src: dir}}}, size},
		"download":                  {workload.Job{Inputs: []workload.Input{{Src: "https://example.org/a", SHA256: "00"}}}, software.LargeBytes},
		"directory at the site":     {workload.Job{SiteFiles: at("das", true)}, 0},
		"file at another site":      {workload.Job{SiteFiles: at("lab", false)}, size},
		"directory at another site": {workload.Job{SiteFiles: at("lab", true)}, software.LargeBytes},
	} {
		got := StartBytes(&c.job, runtimes.App{Kind: runtimes.Command}, "das")
		if got != c.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, c.want)
		}
	}
}
