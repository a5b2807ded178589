package runner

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

// warningCounts shows each warning once, and counts the repetitions. The zero value is ready, and
// is safe for concurrent use.
type warningCounts struct {
	mu      sync.Mutex
	counts  map[warning]int
	dropped int // number of warnings that were not shown because the limit maxWarnings was reached
}

// add emits a warning about the worker or task with the given number, unless an equal warning was emitted
// before.
func (c *warningCounts) add(events *record.Emitter, w warning, number int, site string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = make(map[warning]int)
	}
	limit := maxWarnings
	if wire.IsGuest(site) {
		limit = maxGuestWarnings
	}
	if c.counts[w] == 0 && len(c.counts) >= limit {
		c.dropped++
		return
	}
	c.counts[w]++
	switch {
	case c.counts[w] > 1:
	case w.subject == aboutWorker:
		events.Emit(record.WorkerWarning(site, number, w.text))
	default:
		events.Emit(record.Warned{Site: site, Text: fmt.Sprintf("%s %d: %s", w.subject, number, w.text)})
	}
}

// summarize emits how many warnings were not shown.
func (c *warningCounts) summarize(events *record.Emitter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byText := func(a, b warning) int { return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(a.subject, b.subject)) }
	for _, w := range slices.SortedFunc(maps.Keys(c.counts), byText) {
		if n := c.counts[w] - 1; n > 0 {
			events.Emit(record.Warned{Text: fmt.Sprintf("%d more %s: %s", n, format.Plural(n, w.subject), w.text)})
		}
	}
	if n := c.dropped; n > 0 {
		events.Emit(record.Warned{Text: fmt.Sprintf("%d more %s not shown", n, format.Plural(n, "warning"))})
	}
}
