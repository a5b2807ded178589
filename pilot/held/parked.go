package held

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Version 1 of the format has a second location, beside the session's directory. Nothing writes there:
//
//	results-SESSION/job-NAME/parked-SESSION/bundle-NAME
//
// Such a directory has an index too. The files of a bundle are in the subdirectories that its record lists as Dirs. Other
// subdirectories have files that cannot be sent.

const parkedPrefix = "parked-"

// parkedPaths returns the paths of the records in that location.
func parkedPaths(sessionDir string) []string {
	_, session, _ := strings.Cut(filepath.Base(sessionDir), "-")
	dir := filepath.Join(filepath.Dir(sessionDir), "results-"+session)
	if disk.CheckDir(dir) != nil {
		return nil
	}
	return glob(dir, "job-*/"+parkedPrefix+"*/"+RecordPrefix+"*")
}

func isParked(dir string) bool { return strings.HasPrefix(filepath.Base(dir), parkedPrefix) }

// removeDirs removes the files that only a deleted record has named.
func (r *Record) removeDirs() {
	for _, name := range r.Dirs {
		_ = disk.Remove(filepath.Join(filepath.Dir(r.path), name)) // the cleanup reports a leftover
	}
}

// removeParked removes a directory without records and its empty parents, unless it has a subdirectory.
func removeParked(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.IsDir() {
			return
		}
	}

	job := filepath.Dir(dir)
	_ = disk.Remove(job)         // the cleanup reports a leftover
	os.Remove(filepath.Dir(job)) // succeeds only if the directory is empty
}
