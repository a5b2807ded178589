package inputs

import (
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// StartBytes estimates the bytes that a pilot at the named site fetches or installs before its first worker starts, up
// to [software.LargeBytes]. The files of single tasks do not count. The job's project must have been scanned.
func StartBytes(job *workload.Job, app runtimes.App, site string) int64 {
	bytes := job.Packages.RoughSize(site)
	addLocal := func(path string) {
		if path != "" && bytes < software.LargeBytes {
			bytes += software.RoughSizeOf(path)
		}
	}

	switch {
	case job.Project != nil:
		bytes += job.Project.Contents.Bytes()
	case app.Kind != runtimes.Command:
		addLocal(job.App)
	}
	addLocal(job.Stdin)

	// The size of a download, or of a directory at another site, is not known here. Such inputs are assumed to be large,
	// because a small one would usually be in the project.
	for _, in := range job.Inputs {
		if in.SHA256 != "" {
			return software.LargeBytes
		}
		if !in.IsRemote() {
			addLocal(in.Src)
		}
	}
	for _, f := range job.SiteFiles {
		if f.Site == site {
			continue
		}
		if f.IsDir {
			return software.LargeBytes
		}
		bytes += f.Size
	}
	return min(bytes, software.LargeBytes)
}
