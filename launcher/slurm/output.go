package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// outputPaths returns the paths of a job's stdout and stderr files. A path is empty if that stream goes to
// the caller of srun. The placeholder %N for the host name is not expanded.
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
	if stdout == "" && t.caller == nil {
		stdout = jobscript.SlurmOutputName(j.Task >= 0)
	}
	return expand(stdout), expand(cmp.Or(t.script.Stderr, stdout))
}

// User returns the name of the user who owns all jobs.
func User() string { return cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), fmt.Sprint(os.Getuid())) }

// An output is the destination of a job's stdout or stderr. A file inside the project is written by the
// worker, because the job may also write to that file directly. Any other file is written on this machine.
type output struct {
	path     string
	atWorker string // path relative to the project; empty if the file is outside the project
	template *template
	file     *os.File
}

func (t *template) newOutput(path string) *output {
	o := &output{path: path, template: t}
	if path == "" {
		return o
	}
	if at, ok := disk.RelInside(t.submitted.Root, project.Real(path)); ok {
		o.atWorker = at
	}
	return o
}

// pattern returns o.atWorker as a file name pattern for [wire.Script], with every % escaped except in %N.
func (o *output) pattern() string {
	return strings.NewReplacer("%N", "%N", "%", "%%").Replace(o.atWorker)
}

// open opens the file on this machine, unless it is already open.
func (o *output) open(site string, truncate bool) (err error) {
	if o.file != nil || o.path == "" {
		return nil
	}

	flags := os.O_WRONLY | os.O_APPEND
	if truncate {
		flags |= os.O_TRUNC
	}

	// Expand %N to the site's name, not the host's. A remote host chooses its own name, and must not
	// control a path on this machine.
	path := strings.ReplaceAll(o.path, "%N", filepath.Base(cmp.Or(site, "none")))
	t := o.template
	dir := disk.Dir(disk.Paths{})
	if t.untrusted && path != os.DevNull {
		if path, err = t.allowedOutput(path); err != nil {
			return err
		}
		root, err := os.OpenRoot(t.submitted.Root)
		if err != nil {
			return err
		}
		defer root.Close()
		dir = root
	}

	if err = t.umask.MkdirAll(dir, filepath.Dir(path), 0o777); err == nil {
		o.file, err = t.umask.OpenFile(dir, path, flags, 0o666)
	}
	return err
}

// checkOutputs returns an error if the jobs are untrusted, and would write outside their project.
func (t *template) checkOutputs() error {
	if !t.untrusted {
		return nil
	}
	incoming := filepath.Join(t.submitted.Root, incomingName)
	if _, err := os.Readlink(incoming); err == nil {
		return hint.Errorf(fmt.Errorf("%s is a symbolic link, so it cannot hold the results of a sandbox", incoming), "remove the link")
	}
	stdout, stderr := t.outputPaths(&LoggedJob{Name: t.script.Name})
	for _, path := range []string{stdout, stderr} {
		if path == os.DevNull {
			continue
		}
		if _, err := t.allowedOutput(path); err != nil {
			return err
		}
	}
	return nil
}

// allowedOutput returns the path of an untrusted job's output file relative to the project. It returns an error if
// the job's other files could not be written there either.
func (t *template) allowedOutput(path string) (string, error) {
	root := t.submitted.Root
	file := project.Real(path)
	at, inside := disk.RelInside(root, file)
	why := "it is outside the project"
	if _, err := os.Readlink(file); err == nil {
		why = "it is a symbolic link without a target"
	} else if inside {
		why = inplace.Refusal(root, file)
	}
	if why != "" {
		return "", hint.Errorf(fmt.Errorf("a job with a sandbox cannot write its output to %s: %s", path, why), "choose a file in %s with sbatch --output FILE", root)
	}
	return at, nil
}

// incomingName is the directory in a project where the files of jobs are first received. Files that could
// not be moved into place remain there, as do the files that were replaced.
const incomingName = ".zorilla-jobs"

// makeIncomingDir creates the project's directory for incoming files if necessary, and returns an unused path in it for
// the job's output directory.
func makeIncomingDir(root string, j *LoggedJob) (string, error) {
	dir := filepath.Join(root, incomingName)
	if _, err := os.Lstat(filepath.Join(dir, ".gitignore")); err != nil { // do not write through a link
		if err := errors.Join(os.MkdirAll(dir, 0o777), os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("*\n"), 0o666)); err != nil {
			return "", err
		}
	}
	name := "zorilla-" + j.ID()
	for exists(dir, name) { // possible if the project was copied from another machine
		name += "x"
	}
	return filepath.Join(dir, name), nil
}

// cleanOutputDir removes the unneeded files from a job's output directory: the copies of stdout and stderr, Python's
// caches, and the directories that are then empty.
func cleanOutputDir(out string, workers int) {
	for rank := range workers {
		dir := filepath.Join(out, record.WorkerName(rank))
		list, _ := os.ReadDir(dir) // the worker may never have started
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
	list, _ := os.ReadDir(dir) // an unreadable directory is left in place
	for _, e := range list {
		if e.Name() == "__pycache__" {
			_ = disk.Remove(filepath.Join(dir, e.Name()))
		} else if e.IsDir() {
			removeEmpty(filepath.Join(dir, e.Name()))
		}
	}
	os.Remove(dir)
}

// removeIncomingDir removes the project's directory for incoming files if no job has files there.
func removeIncomingDir(root string) {
	dir := filepath.Join(root, incomingName)
	if list, _ := os.ReadDir(dir); len(list) == 1 {
		os.Remove(filepath.Join(dir, ".gitignore"))
		os.Remove(dir)
	}
}
