package terminal

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// pollInterval is the time between two requests for the running tasks.
const pollInterval = 500 * time.Millisecond

// A StatusFunc asks the launcher of a run for its status.
type StatusFunc func(ctx context.Context, run string) (record.Status, error)

// runningTasks polls the launcher for the running tasks of a sweep, about which there are no events. The zero value knows
// of none. It is safe for concurrent use.
type runningTasks struct {
	mu     sync.Mutex
	latest record.Status // the newest answer
	cancel func()        // nil until polling has started

	polling sync.WaitGroup
}

// start begins to poll, unless it has done so before. It calls changed after each answer.
func (r *runningTasks) start(ask StatusFunc, run string, changed func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel != nil {
		return
	}

	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	r.polling.Go(func() {
		for {
			if status, err := ask(ctx, run); err == nil {
				r.set(status)
				changed()
			}
			select {
			case <-time.After(pollInterval):
			case <-ctx.Done():
				return
			}
		}
	})
}

func (r *runningTasks) set(status record.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest = status
}

// stop ends the polling.
func (r *runningTasks) stop() {
	r.mu.Lock()
	cancel := r.cancel
	r.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	r.polling.Wait()
}

// complete replaces the counts of workers in the status of a sweep with those of its running tasks. The events that st
// was computed from may be newer than the launcher's answer.
func (r *runningTasks) complete(st *record.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	answer := r.latest
	sweep := st.Sweep
	left := sweep.Left()

	st.Running = min(answer.Running, left)
	for i := range st.Sites {
		site := &st.Sites[i]
		site.Running = 0
		if j := slices.IndexFunc(answer.Sites, func(s record.SiteStatus) bool { return s.Site == site.Site }); j >= 0 {
			site.Running = min(answer.Sites[j].Running, left)
		}
	}

	if answer.Sweep == nil || answer.Sweep.Remaining == 0 {
		sweep.Remaining = 0
	}
	if answer.Sweep != nil {
		sweep.Oldest = answer.Sweep.Oldest[:min(len(answer.Sweep.Oldest), st.Running)]
	}
}
