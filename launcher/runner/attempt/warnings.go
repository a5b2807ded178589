package attempt

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxWarnings is the maximum number of distinct warnings about workers and tasks that are shown. A limit
// is needed because the texts come from the sites.
const maxWarnings = 200

// maxGuestWarnings is the part of maxWarnings that guests can use, so that they cannot silence other sites.
const maxGuestWarnings = maxWarnings / 2

// A warning is a text about a worker or a task.
type warning struct {
	subject string // aboutWorker or aboutTask
	text    string
}

// The subjects of warnings.
const (
	aboutWorker = "worker"
	aboutTask   = "task"
)

// Warnings shows each warning about workers or tasks once, and counts the repetitions. It is safe for concurrent use.
type Warnings struct {
	emit func(record.EventData)

	mu      sync.Mutex
	counts  map[warning]int
	dropped int // number of warnings that were not shown because the limit maxWarnings was reached
}

// NewWarnings returns a Warnings that passes its events to emit.
func NewWarnings(emit func(record.EventData)) *Warnings {
	return &Warnings{emit: emit, counts: make(map[warning]int)}
}

// Worker warns about a worker. The site may be empty.
func (w *Warnings) Worker(rank uint32, site, text string) {
	if w.count(warning{aboutWorker, text}, site) {
		w.emit(record.WorkerWarning(site, int(rank), text))
	}
}

// Task warns about the task with the given number.
func (w *Warnings) Task(number int, site, text string) {
	if w.count(warning{aboutTask, text}, site) {
		w.emit(record.Warned{Site: site, Text: fmt.Sprintf("task %d: %s", number, text)})
	}
}

// count counts a warning from a site, and reports whether it is to be shown.
func (w *Warnings) count(key warning, site string) bool {
	limit := maxWarnings
	if wire.IsGuest(site) {
		limit = maxGuestWarnings
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts[key] == 0 && len(w.counts) >= limit {
		w.dropped++
		return false
	}
	w.counts[key]++
	return w.counts[key] == 1
}

// Summarize emits how many warnings were not shown, and resets the counts.
func (w *Warnings) Summarize() {
	w.mu.Lock()
	defer w.mu.Unlock()

	byText := func(a, b warning) int { return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(a.subject, b.subject)) }
	for _, key := range slices.SortedFunc(maps.Keys(w.counts), byText) {
		if n := w.counts[key] - 1; n > 0 {
			w.emit(record.Warned{Text: fmt.Sprintf("%d more %s: %s", n, format.Plural(n, key.subject), key.text)})
		}
	}
	if n := w.dropped; n > 0 {
		w.emit(record.Warned{Text: fmt.Sprintf("%d more %s not shown", n, format.Plural(n, "warning"))})
	}

	clear(w.counts)
	w.dropped = 0
}
