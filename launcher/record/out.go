package record

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Out is the output directory of a run:
//
//	worker-0/stdout          the stdout of rank 0, byte for byte
//	worker-0/stderr
//	worker-0/stdout.start-1  the stdout of its first attempt, if the next one resumed from its files
//	worker-0/...             its output files
//	report.json              the newest run's report
//	runs/RUN/                what made the results of each run; see [Provenance]
type Out struct {
	Path  string // absolute path of the output directory
	Root  *os.Root
	Umask disk.Umask // umask of the command that requested the results; applies to all files here

	// Disk syncs the files in the directory. Nil means the real disk.
	Disk interface{ SyncTrees(paths ...string) error }

	made   bool   // CreateOut created the directory
	unlock func() // ends the lock that excludes other runs
	named  bool   // the user chose the path
	before string // previous target of the link to the latest output directory ([LastOut]); empty if none
}

// CreateOut creates the output directory at path, or dir/zorilla-runs/RUN if path is empty. Files in
// it get the given umask. An existing directory must be empty, or hold only the report of a run in
// which no worker ran, so that the results of two runs are never mixed.
func CreateOut(dir, path, run string, umask disk.Umask) (*Out, error) {
	named := path != ""
	if !named {
		path = filepath.Join(dir, RunsDir, run)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("output directory: %w", err)
	}

	o := &Out{Path: path, Umask: umask, named: named}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		if named {
			err = umask.MkdirAll(disk.Paths{}, path, 0o777)
		} else {
			err = makeDefaultOut(path, umask)
		}
		if err != nil {
			return nil, creationError(path, err)
		}
		o.made = true
	case err != nil:
		return nil, fmt.Errorf("output directory: %w", err)
	case !info.IsDir():
		return nil, fmt.Errorf("output directory %s: not a directory", path)
	}

	// Lock the directory, because another run may have started at the same moment with the same directory.
	if o.unlock, err = lockDir(path); err != nil {
		return nil, fmt.Errorf("output directory %s: %w", path, err)
	}
	if err := checkEmpty(path); err != nil {
		o.unlock()
		return nil, fmt.Errorf("output directory %s: %w", path, err)
	}

	if o.Root, err = os.OpenRoot(path); err != nil {
		o.unlock()
		return nil, fmt.Errorf("output directory: %w", err)
	}
	if err := umask.WriteFile(o.Root, ignoreName, []byte(ignoreAll)); err != nil {
		o.Discard()
		o.Close()
		return nil, fmt.Errorf("output directory: %w", err)
	}

	o.becomeLast()
	return o, nil
}

// creationError returns the error for an output directory that cannot be created.
func creationError(path string, err error) error {
	parent := filepath.Dir(path)
	owner := otherOwner(parent)
	if owner == "" || filepath.Base(parent) != RunsDir || !errors.Is(err, fs.ErrPermission) {
		return hint.Errorf(fmt.Errorf("output directory: %w", err), "choose another directory with --out DIR")
	}
	return hint.Errorf(fmt.Errorf("%s belongs to user %s: %w", RunsDir, owner, err),
		"ask that user to run chmod g+rwx,+t %s, or choose another directory with --out DIR", RunsDir)
}

// ReplacedDir is the subdirectory of an output directory for files that were replaced or removed, or no longer count.
const ReplacedDir = "replaced"

// ErrOutGone means that the output directory of an earlier run, or its record, does not exist.
var ErrOutGone = errors.New("the output directory was moved, removed or emptied")

// OpenOut opens the existing output directory of a sweep, for a run that executes the remaining tasks.
func OpenOut(path string, umask disk.Umask) (*Out, error) {
	_, err := os.Stat(filepath.Join(path, TasksPath))
	switch {
	case err == nil || migrate.HasTasks(path): // the directory has a sweep
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: %w", ErrOutGone, err)
	default:
		return nil, fmt.Errorf("output directory: %w", err)
	}

	o, err := LockOut(path, umask)
	if err == nil {
		o.becomeLast()
	}
	return o, err
}

// hasSweep reports whether an output directory has the state of a sweep's tasks.
func hasSweep(path string) bool {
	_, err := os.Lstat(filepath.Join(path, TasksPath))
	return err == nil
}

// LockOut opens an existing output directory, and locks it against other runs.
func LockOut(path string, umask disk.Umask) (*Out, error) {
	_, run := SplitOut(path)
	o := &Out{Path: path, Umask: umask, named: run == ""}
	var err error
	o.unlock, err = lockDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w", ErrOutGone, err)
	}
	if err != nil {
		return nil, fmt.Errorf("output directory %s: %w", path, err)
	}
	if o.Root, err = os.OpenRoot(path); err != nil {
		o.unlock()
		return nil, fmt.Errorf("output directory: %w", err)
	}
	return o, nil
}

// Sync writes the files and directory trees with the given names in the output directory to the disk, together with
// their entries in their directories. It ignores names that do not exist. A site may delete its copy of a result only
// after Sync has succeeded for the result.
func (o *Out) Sync(names ...string) error {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = filepath.Join(o.Path, name)
	}
	if o.Disk == nil {
		return disk.SyncTrees(paths...)
	}
	return o.Disk.SyncTrees(paths...)
}

// SyncFile is like [Out.Sync] for the contents of one file. It saves a flush, because it need not sync the directory.
func (o *Out) SyncFile(name string) error {
	if o.Disk == nil {
		return disk.Sync(filepath.Join(o.Path, name))
	}
	return o.Sync(name)
}

// becomeLast points the link to the latest output directory ([LastOut]) at this directory, unless the user
// chose its path.
func (o *Out) becomeLast() {
	if o.named {
		return
	}
	dir, _ := SplitOut(o.Path)
	o.before = LastTarget(dir)
	pointLast(dir, o.Path, pointers(o.Umask))
}

// A .gitignore excludes the output directory from the surrounding project, so that neither git nor the
// next run picks up the results.
const (
	ignoreName = ".gitignore"
	ignoreAll  = "*\n"
)

// hasOurIgnore reports whether the .gitignore of a directory has exactly the content that CreateOut writes.
func hasOurIgnore(dir string) bool {
	text, err := disk.ReadSmall(disk.FS{Dir: disk.Paths{}}, filepath.Join(dir, ignoreName))
	return err == nil && string(text) == ignoreAll
}

// removeIgnore removes the .gitignore of a directory if CreateOut wrote it.
func removeIgnore(dir string) {
	if hasOurIgnore(dir) {
		os.Remove(filepath.Join(dir, ignoreName))
	}
}

// reports are the files that a run writes next to its workers' directories.
var reports = []string{"report.json", receiptName, "receipt.txt"}

const receiptName = "receipt.json"

// IsReport reports whether a file in an output directory is the report or the receipt of the newest run.
func IsReport(name string) bool { return slices.Contains(reports, name) }

// HasRun reports whether an output directory has the record or the report of a run.
func HasRun(out, run string) bool {
	if isPlainDir(filepath.Join(out, RecordsDir, run)) {
		return true
	}
	report, err := ReadReport(filepath.Join(out, reports[0]))
	return err == nil && report.Run == run
}

// checkEmpty returns an error if a directory cannot be used for output. If the directory holds only the
// reports and the record of a run in which no worker ran, checkEmpty removes them.
func checkEmpty(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()

	names, err := d.Readdirnames(len(reports) + 3)
	if err != nil && err != io.EOF {
		return err
	}
	hasRecords := hasOurRecords(path) && !hasSweep(path)
	names = slices.DeleteFunc(names, func(n string) bool {
		return (n == ignoreName && hasOurIgnore(path)) || (n == RecordsDir && hasRecords)
	})

	if len(names) > 0 {
		report, err := ReadReport(filepath.Join(path, reports[0]))
		if err != nil || report.Run == "" { // the directory has no report.json, or one that another program wrote
			return hint.Errorf(errors.New("the directory is not empty"), "choose another directory with --out DIR")
		}
		hasOtherFiles := slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(reports, n) })
		hasRun := slices.ContainsFunc(report.Workers, func(w WorkerReport) bool { return !w.Started.IsZero() })
		if report.Sweep != nil && hasOtherFiles {
			return hint.Errorf(errors.New("the directory contains the results of an earlier sweep"),
				"to add tasks to it, run zorilla rerun [--array, --each, --grid or --table] %s; otherwise remove it, or choose another directory with --out DIR", report.Run)
		}
		if hasOtherFiles || hasRun {
			return hint.Errorf(errors.New("the directory contains the results of an earlier run"), "remove it, or choose another directory with --out DIR")
		}
	}

	removeIgnore(path)
	for _, n := range names {
		if err := os.Remove(filepath.Join(path, n)); err != nil {
			return err
		}
	}
	if hasRecords {
		return disk.RemoveExceptMounts(filepath.Join(path, RecordsDir))
	}
	return nil
}

// WorkerName returns the name of a worker's directory within the output
// directory.
func WorkerName(rank int) string { return "worker-" + strconv.Itoa(rank) }

// WriteReport writes report.json atomically.
func (o *Out) WriteReport(r Report) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = o.WriteFile("report.json", append(PublicJSON(data), '\n'))
	}
	if err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}

// WriteFile writes a file in the directory atomically. Its name has slashes.
func (o *Out) WriteFile(name string, data []byte) error {
	dir, base := path.Split(name)
	part := dir + "." + base + ".part"
	err := o.Umask.WriteFile(o.Root, part, data)
	if err == nil {
		err = disk.RetryInUse(func() error { return o.Root.Rename(part, name) })
	}
	if err != nil {
		o.Root.Remove(part)
	}
	return err
}

// DiskAdvice returns the start of a hint for an error from writing a file.
func DiskAdvice(err error) string {
	switch {
	case errors.Is(disk.Error(err), disk.ErrFull):
		return "make room on the disk"
	case disk.IsInUse(err):
		return "close the program that has the file open"
	}
	return "check the directory's permissions and the file system's limits"
}

// Unused reports whether nothing but the record of the run was put into the directory.
func (o *Out) Unused() bool {
	if hasSweep(o.Path) {
		return false
	}
	d, err := o.Root.Open(".")
	if err != nil {
		return false
	}
	defer d.Close()
	names, err := d.Readdirnames(3)
	isUsed := slices.ContainsFunc(names, func(name string) bool { return name != ignoreName && name != RecordsDir })
	return err == io.EOF || (err == nil && !isUsed)
}

// Removed reports whether the directory has been removed. A directory that was only moved remains usable
// and does not count as removed.
func (o *Out) Removed() bool {
	here, err := os.Stat(o.Path)
	if err == nil {
		if mine, err := o.Root.Stat("."); err == nil && os.SameFile(here, mine) {
			return false
		}
	}
	return errors.Is(o.Probe(), os.ErrNotExist)
}

// Probe returns an error if no file can be created in the directory.
func (o *Out) Probe() error {
	probe := ".zorilla-probe-" + rand.Text()
	defer o.Root.Remove(probe)
	return o.Root.WriteFile(probe, nil, 0o600)
}

// Disposable reports whether a run that never started can remove the output directory without a loss. That
// is true of a new default directory that holds only empty files, tasks.csv and the record of the run.
func (o *Out) Disposable() bool {
	if o.named || !o.made {
		return false
	}
	err := fs.WalkDir(o.Root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && name == RecordsDir {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || name == ignoreName || name == tasks.TableName {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Size() > 0 {
			return fs.ErrExist
		}
		return err
	})
	return err == nil
}

// Discard is for runs that failed before any worker ran. It removes the directory if CreateOut created it
// and it is unused or [Out.Disposable], and restores the link to the latest output directory. Afterwards, the
// caller may only close o.
func (o *Out) Discard() {
	disposable := o.Disposable()
	unused := o.Unused()
	if runtime.GOOS == "windows" {
		o.Close() // Windows cannot remove an open directory
	}

	switch {
	case disposable:
		_ = disk.RemoveExceptMounts(o.Path) // best effort: "zorilla clean" removes any remaining files
		forgetOut(o.Path, o.before, o.Umask)
	case unused:
		_ = disk.RemoveExceptMounts(filepath.Join(o.Path, RecordsDir)) // the next run with this directory tries again
		removeIgnore(o.Path)
		if o.made {
			os.Remove(o.Path)
		}
	}
}

// Close unlocks and closes the directory.
func (o *Out) Close() error {
	o.unlock()
	return o.Root.Close()
}

// SetAside renames the stdout and stderr files of a worker's attempt. It is called when the next attempt
// resumes from that attempt's files, because the new attempt's output starts empty. It skips a file that an
// earlier launcher has set aside.
func (o *Out) SetAside(rank int, attempt uint32) error {
	for _, name := range []string{string(Stdout), string(Stderr)} {
		path := filepath.Join(WorkerName(rank), name)
		aside := fmt.Sprintf("%s.start-%d", path, attempt)
		if _, err := o.Root.Lstat(aside); err == nil {
			continue
		}
		err := o.Root.Rename(path, aside)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
