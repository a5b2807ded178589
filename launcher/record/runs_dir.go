package record

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Names of the files that Zorilla creates in the directory in which a run is started.
const (
	// RunsDir holds the default output directories. Each is named after its run.
	RunsDir = "zorilla-runs"
	// LastOut is the symbolic link to the newest default output directory. Where the user cannot create one,
	// it is a junction, or else a text file with the directory's path. [LastTarget] reads all three.
	LastOut = "zorilla-last"
)

// ErrNotOutput is returned by [RemoveOutput] for a path that is not a default output directory.
var ErrNotOutput = errors.New("the directory was named with --out, is behind a symbolic link, or was not created by zorilla")

// SplitOut splits the path of a default output directory into the directory in which the run was started
// and the name of the run. For any other path it returns the parent directory and "".
func SplitOut(path string) (dir, run string) {
	dir = filepath.Dir(path)
	name := filepath.Base(path)
	if filepath.Base(dir) == RunsDir && isRunName(name) {
		return filepath.Dir(dir), name
	}
	return dir, ""
}

func isRunName(name string) bool { return wire.SessionID(name).Validate() == nil }

// makeDefaultOut creates an output directory below RunsDir, and makes git ignore RunsDir.
func makeDefaultOut(path string, umask disk.Umask) error {
	runs := filepath.Dir(path)
	create := func() error {
		if umask.Mkdir(disk.Paths{}, runs, 0o777) == nil {
			addIgnore(runs, umask)
			shareLikeParent(runs)
		}
		return umask.MkdirAll(disk.Paths{}, path, 0o777)
	}

	err := create()
	if errors.Is(err, fs.ErrNotExist) { // try again, because another process has just removed the empty RunsDir
		err = create()
	}
	if err == nil {
		addIgnore(runs, umask)
	}
	return err
}

// addIgnore creates a .gitignore that ignores all files, in a directory that has none. Errors are ignored,
// because no result depends on the file.
func addIgnore(dir string, umask disk.Umask) {
	f, err := umask.OpenFile(disk.Paths{}, filepath.Join(dir, ignoreName), disk.CreateFlags, 0o666)
	if err == nil {
		_, _ = f.WriteString(ignoreAll)
		_ = f.Close()
	}
}

// forgetOut updates the link to the latest output directory ([LastOut]) after a default output directory
// was removed. If the link points at that directory, it is moved to previous if that exists, or else to
// the newest remaining output directory, or else removed. [RunsDir] is removed if it is empty.
func forgetOut(path, previous string, umask disk.Umask) {
	dir, _ := SplitOut(path)
	if LastTarget(dir) == path {
		_, err := os.Stat(previous)
		if err == nil {
			pointLast(dir, previous, pointers(umask))
		} else if rest := ListOutputs(dir); len(rest) > 0 {
			pointLast(dir, rest[len(rest)-1].Path, pointers(umask))
		} else {
			os.Remove(filepath.Join(dir, LastOut))
		}
	}
	runs := filepath.Join(dir, RunsDir)
	list, _ := os.ReadDir(runs)
	if !isPlainDir(runs) || len(list) != 1 || !hasOurIgnore(runs) {
		return
	}
	removeIgnore(runs)
	if os.Remove(runs) != nil { // restore the .gitignore, because another run has just created its directory there
		addIgnore(runs, umask)
	}
}

// isPlainDir reports whether path is a directory, and not a symbolic link to one.
func isPlainDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

// An Output is a default output directory on disk.
type Output struct {
	Path     string
	Run      string    // the run that created the directory
	Modified time.Time // when the directory last changed, which is normally the end of its last run
	Report   *Report   // the directory's report.json; nil if it has no readable one

	// OtherUser is the name of the directory's owner, or "" if that is the current user.
	OtherUser string
}

// ReadOutput describes the default output directory at path. It returns [ErrNotOutput] unless the
// directory has the name of one, and contains the report of that run or of a rerun, or else the .gitignore
// that Zorilla writes. Neither the directory nor RunsDir may be a symbolic link.
func ReadOutput(path string) (Output, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return Output{}, err
	}
	_, run := SplitOut(path)
	if run == "" || !info.IsDir() || !isPlainDir(filepath.Dir(path)) {
		return Output{}, ErrNotOutput
	}
	out := Output{Path: path, Run: run, Modified: info.ModTime(), OtherUser: otherOwner(path)}
	report, err := ReadReport(filepath.Join(path, reports[0]))
	switch {
	case err != nil && hasOurIgnore(path): // there is no report because the run is still active, or was killed
		return out, nil
	case err == nil && (report.Run == run || (report.Sweep != nil && report.Sweep.EarlierRun != "")):
		out.Report = &report
		return out, nil
	}
	return Output{}, ErrNotOutput
}

// ListOutputs returns the default output directories of the runs that were started in dir, oldest first.
// It omits everything that [ReadOutput] rejects.
func ListOutputs(dir string) []Output {
	var list []Output
	parent := filepath.Join(dir, RunsDir)
	entries, _ := os.ReadDir(parent) // a directory that cannot be read has no usable outputs
	for _, entry := range entries {
		out, err := ReadOutput(filepath.Join(parent, entry.Name()))
		if err == nil {
			list = append(list, out)
		}
	}
	slices.SortStableFunc(list, func(a, b Output) int { return a.Modified.Compare(b.Modified) })
	return list
}

// RemoveOutput removes a default output directory and updates the LastOut link. It follows no symbolic
// link and leaves mounted file systems alone. The error matches [ErrOutInUse] if a run is writing to the
// directory, and [ErrNotOutput] if [ReadOutput] rejects it.
func RemoveOutput(path string) error {
	_, err := ReadOutput(path)
	if err != nil {
		return err
	}
	unlock, err := lockDir(path)
	if err != nil {
		return err
	}
	defer unlock()
	err = disk.RemoveExceptMounts(path)
	if err != nil {
		// Restore the .gitignore that marks the directory as Zorilla's, so that a later call can remove
		// the remaining files.
		addIgnore(path, disk.ProcessUmask())
		return fmt.Errorf("some files remain: %w", err)
	}
	forgetOut(path, "", disk.ProcessUmask())
	return nil
}
