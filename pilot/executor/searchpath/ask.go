package searchpath

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// QueryTimeout limits the time for one call of [Files.AreAllThatIsLoaded].
const QueryTimeout = 10 * time.Second

// Files lists the directories that have the same content on the user's machine and on a host.
type Files struct {
	Installed []string // the job's packages
	Project   string   // empty if the project is not sent completely
}

// AreAllThatIsLoaded asks each interpreter of a list for its search path, and reports whether it loads packages only
// from the files. If that holds on two machines, equal lists mean that programs load the same versions on both.
// The result is false if an interpreter cannot be asked.
//
// The function run returns the output of a command that starts as the job's program would.
func (f Files) AreAllThatIsLoaded(list inventory.List, run func(argv []string) (string, error)) bool {
	for _, language := range Languages() {
		if !language.IsIn(list) {
			continue
		}
		if language.Query == nil {
			return false
		}
		output, err := run(append([]string{"env"}, language.Query...)) // env searches the PATH of the command
		if err != nil {
			return false
		}

		// An interpreter that does not search the list's packages is not the one that they were installed for.
		findsPackages := !slices.ContainsFunc(list, func(p inventory.Package) bool { return p.Ecosystem == language.Ecosystem })
		for dir := range strings.SplitSeq(output, "\n") {
			switch {
			case isInOne(f.Installed, dir):
				findsPackages = true
			case HasContent(dir) && !isInOne([]string{f.Project}, dir):
				return false
			}
		}
		if !findsPackages {
			return false
		}
	}
	return true
}

// isInOne reports whether path exists, and is one of dirs or below one. It resolves symbolic links.
func isInOne(dirs []string, path string) bool {
	path, err := filepath.EvalSymlinks(path)
	return err == nil && slices.ContainsFunc(dirs, func(dir string) bool {
		dir, _ = filepath.EvalSymlinks(dir) // a missing directory contains nothing
		return filepath.IsAbs(dir) && disk.IsInside(dir, path)
	})
}

// HasContent reports whether a path names a file or a directory that is not empty.
func HasContent(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.IsDir() {
		return err == nil && info.Size() > 0
	}
	entries, _ := os.ReadDir(file) // no interpreter loads code from a directory that it cannot read
	return len(entries) > 0
}
