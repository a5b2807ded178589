package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// outputPaths returns the files for what a job prints; empty for what goes to the caller of srun. They
// have %N where the name of the host is to be.
func (t *template) outputPaths(j *LoggedJob) (stdout, stderr string) {
	expand := func(pattern string) string {
		if pattern == "" {
			return ""
		}
		return absolute(t.dir, batchjob.Expand(pattern, func(letter byte, width int) string {
			n := 0
			switch letter {
			case 'x':
				return strings.ReplaceAll(j.Name, "/", "_")
			case 'u':
				return User()
			case 's':
				return "batch"
			case 'N':
				return "%N"
			case 'j', 'J':
				n = j.Number
			case 'A':
				n = j.Array
			case 'a':
				n = max(j.Task, 0)
			}
			return fmt.Sprintf("%0*d", width, n)
		}))
	}
	stdout = t.script.Stdout
	switch {
	case stdout != "" || t.caller != nil:
	case j.Task >= 0:
		stdout = "slurm-%A_%a.out"
	default:
		stdout = "slurm-%j.out"
	}
	return expand(stdout), expand(cmp.Or(t.script.Stderr, stdout))
}

// User is the name of the owner of all jobs.
func User() string { return cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), fmt.Sprint(os.Getuid())) }

// An output is the place for one stream of a job. The worker writes a file in the project, for the
// job may write to that itself, too. Any other file is written here.
type output struct {
	path     string
	atWorker string // the path in the project; empty: it lies elsewhere
	umask    disk.Umask
	file     *os.File
}

func newOutput(root, path string, umask disk.Umask) *output {
	o := &output{path: path, umask: umask}
	if path == "" {
		return o
	}
	if at, ok := below(root, project.Real(path)); ok {
		o.atWorker = at
	}
	return o
}

// pattern is atWorker as [wire.Script] takes it.
func (o *output) pattern() string {
	return strings.NewReplacer("%N", "%N", "%", "%%").Replace(o.atWorker)
}

// open opens the file here, unless it is open.
func (o *output) open(site string, truncate bool) (err error) {
	if o.file != nil || o.path == "" {
		return nil
	}
	flags := os.O_WRONLY | os.O_APPEND
	if truncate {
		flags |= os.O_TRUNC
	}
	// A host chooses its own name, and must not choose a path here.
	path := strings.ReplaceAll(o.path, "%N", filepath.Base(cmp.Or(site, "none")))
	if err = o.umask.MkdirAll(disk.Paths{}, filepath.Dir(path), 0o777); err == nil {
		o.file, err = o.umask.OpenFile(disk.Paths{}, path, flags, 0o666)
	}
	return err
}

// arrivalsName is the directory in a project to which the files of jobs come first. Those that could not be
// put in place stay there, and so do the files that were replaced.
const arrivalsName = ".zorilla-jobs"

// makeArrivals returns the output directory for a job.
func makeArrivals(root string, j *LoggedJob) (string, error) {
	dir := filepath.Join(root, arrivalsName)
	if !exists(dir, ".gitignore") {
		if err := errors.Join(os.MkdirAll(dir, 0o777), os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("*\n"), 0o666)); err != nil {
			return "", err
		}
	}
	name := "zorilla-" + j.ID()
	for exists(dir, name) { // the project has come from another machine
		name += "x"
	}
	return filepath.Join(dir, name), nil
}

// tidy removes what has no more use of a job's output directory: the copies of what it printed,
// Python's caches, and directories that are empty then.
func tidy(out string, workers int) {
	for rank := range workers {
		dir := filepath.Join(out, record.WorkerName(rank))
		list, _ := os.ReadDir(dir) // it may never have started
		for _, e := range list {
			if name, _, _ := strings.Cut(e.Name(), ".start-"); name == "stdout" || name == "stderr" {
				os.Remove(filepath.Join(dir, e.Name()))
			}
		}
	}
	os.Remove(filepath.Join(out, ".gitignore"))
	removeEmpty(out)
}

func removeEmpty(dir string) {
	list, _ := os.ReadDir(dir) // then it stays
	for _, e := range list {
		if e.Name() == "__pycache__" {
			_ = disk.Remove(filepath.Join(dir, e.Name()))
		} else if e.IsDir() {
			removeEmpty(filepath.Join(dir, e.Name()))
		}
	}
	os.Remove(dir)
}

// removeArrivals removes that directory, if no job has files there.
func removeArrivals(root string) {
	dir := filepath.Join(root, arrivalsName)
	if list, _ := os.ReadDir(dir); len(list) == 1 {
		os.Remove(filepath.Join(dir, ".gitignore"))
		os.Remove(dir)
	}
}
