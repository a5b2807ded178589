package vm

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// searchPause is the pause after a search of the VM's disk, as a multiple of that search's duration. Searches
// therefore take at most 2% of a sweep's time, apart from the first one.
const searchPause = 50

// clockTick is the longest time by which the time stamps of files lag behind the kernel's clock.
const clockTick = 20 * time.Millisecond

// A diskWatch finds the files that commands leave on the VM's disk, outside the directories of the host. It is safe
// for concurrent use.
type diskWatch struct {
	root string

	mu      sync.Mutex
	ignored []string  // the paths that belong to the host
	since   time.Time // the start of the first command that no search has covered, or zero
	next    time.Time // the earliest time for the next search
}

// ignore excludes a path from all searches.
func (w *diskWatch) ignore(path string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.ignored, path) {
		w.ignored = append(w.ignored, path)
	}
}

// begin records the start of a command.
func (w *diskWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.since.IsZero() {
		w.since = time.Now().Add(-clockTick)
	}
}

// report returns a report of the files that commands have written since the last search. If that search was too recent,
// it reports only the files beside the project. The next search then covers these commands too.
func (w *diskWatch) report() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	if w.since.IsZero() {
		return nil
	}
	if began.Before(w.next) {
		return w.reportBesideProject()
	}

	// The VM's services write to /etc at any time.
	report := append(w.reportBesideProject(), discarded.ReportRoot(w.root, w.since, append([]string{"/etc"}, w.ignored...))...)
	w.since = time.Time{}
	w.next = time.Now().Add(searchPause * time.Since(began))
	return report
}

// reportBesideProject returns a report of the files in the directories above a worker's project, such as ../results. Those
// directories are usually below /tmp, which the search of the whole disk omits.
func (w *diskWatch) reportBesideProject() []byte {
	var report bytes.Buffer
	for _, project := range w.ignored {
		top, isProject := strings.CutSuffix(project, "/"+staging.ProjectDir)
		if !isProject {
			continue
		}
		root, err := disk.OpenRoot(filepath.Join(w.root, top))
		if err != nil {
			continue
		}

		files := discarded.Find(disk.FS{Dir: root}, top, w.since, func(name string) bool { return name == project })
		_ = discarded.Write(&report, files) // a buffer does not fail
		root.Close()
	}
	return report.Bytes()
}
