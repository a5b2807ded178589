package results

import (
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/progress"
)

// minReportedSet is the size in bytes from which the download of a result set counts as a slow step. The
// small sets of a sweep arrive all the time, so their sum has no end to show progress towards.
const minReportedSet = 4 << 20

// downloads reports the concurrent downloads of large result sets as one slow step. It is safe for
// concurrent use.
type downloads struct {
	report func(progress.Update)

	mu     sync.Mutex
	active int            // number of downloads that count towards step
	step   *progress.Step // nil if active is 0
}

// A download is the share of one result set in [downloads]. It is not safe for concurrent use.
type download struct {
	all         *downloads
	timers      timing.Clock   // nil means [timing.Real]
	step        *progress.Step // nil until the set is known to be large
	done, total int64
}

// update records that done of total bytes have arrived.
func (d *download) update(done, total int64) {
	if d.step == nil {
		if total < minReportedSet {
			return
		}
		d.step = d.all.join(d.timers)
	}
	d.step.Add(done-d.done, total-d.total)
	d.done = done
	d.total = total
}

// end records that no more bytes will arrive.
func (d *download) end() {
	if d.step != nil {
		d.step.Add(0, d.done-d.total)
		d.all.leave()
	}
}

func (d *downloads) join(timers timing.Clock) *progress.Step {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.active == 0 {
		d.step = progress.Start(progress.WithReporter(timing.Background(timers), d.report), "downloading results", 0)
	}
	d.active++
	return d.step
}

func (d *downloads) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.active--
	if d.active == 0 {
		d.step.End()
		d.step = nil
	}
}
