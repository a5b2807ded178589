package sweep

import (
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// stallNoticeAfter is how long tasks are stalled before the user is told. A takeover stalls them for a shorter time.
const stallNoticeAfter = 45 * time.Second

// stallNotices names the tasks that cannot start because a silent machine may be running them. Only the loop of the
// launcher's node uses it.
type stallNotices struct {
	tasks *tasks.Sweep
	emit  func(record.EventData)

	since mono.Instant // when the stall began, on the node's clock; 0 if there is none
	told  bool
}

// update takes the results of [core.Node.StalledTasks]. It reports each stall once.
func (s *stallNotices) update(now mono.Instant, stalled []uint32, until mono.Instant) {
	switch {
	case len(stalled) == 0:
		s.since = 0
		s.told = false
		return
	case s.since == 0:
		s.since = max(now, 1)
	}
	if s.told || now.Sub(s.since) < stallNoticeAfter {
		return
	}
	s.told = true

	numbers := make([]int, len(stalled))
	for i, index := range stalled {
		numbers[i] = s.tasks.Number(int(index))
	}
	names := format.Plural(len(numbers), "task") + " " + shortlist.Of(strings.Split(tasks.Ranges(numbers), ","), 5)

	text := fmt.Sprintf("waiting for %s, which may be running at a site that has not answered yet", names)
	if until > now {
		text = fmt.Sprintf("waiting until %s for %s, which may be running on a machine that does not answer", format.Deadline(time.Now().Add(until.Sub(now))), names)
	}
	s.emit(record.Noted{Text: text})
}
