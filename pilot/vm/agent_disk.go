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

// searchPause is the pause after a full search of the VM's disk, as a multiple of its duration. Full searches
// therefore take at most 2% of a sweep's time, apart from the first one.
const searchPause = 50

// maxQuickEntries is the number of entries up to which a top-level directory is also searched during that pause.
const maxQuickEntries = 200

// clockTick is the longest time by which the time stamps of files lag behind the kernel's clock.
const clockTick = 20 * time.Millisecond

// A diskWatch finds the files that commands leave on the VM's disk, outside the directories of the host. It is safe
// for concurrent use.
type diskWatch struct {
	root string

	mu      sync.Mutex
	ignored []string  // the paths that belong to the host
	large   []string  // the names of the top-level directories that exceed maxQuickEntries
	since   time.Time // the start of the first command that no full search has covered, or zero
	next    time.Time // the earliest time for the next full search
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

// report returns a report of the files that commands have written since the last full search. If that search was too
// recent, it omits the large directories. The next full search then covers these commands too.
func (w *diskWatch) report() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	if w.since.IsZero() {
		return nil
	}

	isFull := !began.Before(w.next)
	report := append(w.reportBesideProject(), w.reportDisk(isFull)...)
	if isFull {
		w.since = time.Time{}
		w.next = time.Now().Add(searchPause * time.Since(began))
	}
	return report
}

// reportDisk searches the disk, and records which directories are large. Only a full search enters those.
func (w *diskWatch) reportDisk(isFull bool) []byte {
	entries := make(map[string]int)
	return discarded.ReportRoot(w.root, w.since, func(name string) bool {
		if name == "/etc" || slices.Contains(w.ignored, name) { // the VM's services write to /etc at any time
			return true
		}

		top, _, _ := strings.Cut(name[1:], "/")
		entries[top]++
		if entries[top] > maxQuickEntries && !slices.Contains(w.large, top) {
			w.large = append(w.large, top)
		}
		return !isFull && slices.Contains(w.large, top)
	})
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
