package python

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
)

// maxWatched is the maximum number of project files and directories that a pool checks for changes before
// it sends function calls to workers.
const maxWatched = 50_000

// modulesDir is the directory in a worker's directory that holds the pool's Python modules.
const modulesDir = ".zorilla-pool"

// sendFileList sends the user's Python process the list of the files that new workers would get now.
func (p *Pool) sendFileList() {
	submission, err := p.Session.Prepare(p.workerSpec(nil))
	if err != nil {
		p.notify("failure", err.Error())
		return
	}

	job := submission.Resolved()
	inputs := []staging.Input{{Src: ".", Dst: ".", Part: func(string) staging.Part { return staging.None }}}
	if job.Project != nil {
		job.Project.Scan() //nolint:errcheck // the next job reports it; the running workers can continue
		inputs = job.Project.Inputs()
		if line, likely := job.Project.Contents.Omitted(job.Packages.Supplied()...); likely {
			p.Events(record.Event{Data: record.TextWarning(line)})
		}
	}

	list, complete := listFiles(inputs, job.Inputs)
	if !complete {
		p.Events(record.Event{Data: record.Warned{Text: fmt.Sprintf("the pool watches only the first %d project files, so calls do not see changes to the others", maxWatched)}})
	}
	p.notify("listed", list)
}

// listFiles lists the entries of a worker's directory. Each has three fields that end with a NUL byte:
//
//   - "r" if all workers of a host read one copy, else "w"
//   - the path in the worker's directory, which is empty for that directory itself
//   - the absolute local path, which is empty for a directory that only holds other inputs
//
// Complete is false if the list was cut off at maxWatched entries.
func listFiles(projectInputs []staging.Input, given []workload.Input) (list []byte, complete bool) {
	seen := make(map[string]bool)

	add := func(kind, at, local string) {
		if at == "." {
			at = ""
		}
		if !seen[at] {
			seen[at] = true
			list = fmt.Appendf(list, "%s\x00%s\x00%s\x00", kind, at, local)
		}
	}

	walk := func(kind string, in staging.Input) {
		src, err := staging.RealPath(in.Src)
		if err != nil {
			return
		}
		if in.Dst == "" || strings.HasSuffix(in.Dst, "/") {
			in.Dst += filepath.Base(in.Src)
		}
		for dir := path.Dir(path.Clean(in.Dst)); dir != "." && dir != "/"; dir = path.Dir(dir) {
			add("w", dir, "")
		}
		filepath.WalkDir(src, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // the job reports unreadable files
			if len(seen) >= maxWatched {
				return fs.SkipAll
			}
			if err != nil {
				return nil
			}

			rel := strings.TrimPrefix(filepath.ToSlash(file[len(src):]), "/")
			part := staging.Whole
			if rel != "" && in.Part != nil {
				part = in.Part(rel)
			} else if rel != "" && !d.Type().IsRegular() && project.IsRuns(file) {
				part = staging.None
			}

			if part == staging.Whole || (part == staging.Empty && d.IsDir()) {
				add(kind, path.Join(in.Dst, rel), file)
			}
			if part != staging.Whole && d.IsDir() {
				return fs.SkipDir
			}
			return nil
		})
	}

	for _, in := range projectInputs {
		walk("w", in)
	}
	for _, in := range given {
		kind := "w"
		if in.ReadOnly {
			kind = "r"
		}
		if !in.IsRemote() && !strings.Contains(in.Dst, modulesDir+"/") {
			walk(kind, staging.Input{Src: in.Src, Dst: filepath.ToSlash(in.Dst)})
		}
	}
	return list, len(seen) < maxWatched
}
