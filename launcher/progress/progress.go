// Package progress reports how far long steps such as downloads and uploads have come.
//
// The owner of a run puts a reporting function into a context with [WithReporter]. Code that does slow
// work calls [Start] with that context and counts its bytes. A step that ends within a second is never
// reported, so callers need not guess whether a step will be slow.
package progress

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

const (
	// Delay is how long a step runs before its first update.
	Delay = time.Second
	// interval is the time between later updates.
	interval = 500 * time.Millisecond
)

// An Update is the state of a step.
type Update struct {
	Step     string // such as "reading inputs"; identifies the step
	Site     string // the site that the step is for, if any; see [ForSite]
	Done     int64  // bytes processed
	Total    int64  // bytes in all; 0 if unknown
	Finished bool   // the step has ended, with or without success
}

type reporterKey struct{}

// WithReporter returns a context whose steps call report. Different steps may call it concurrently.
func WithReporter(ctx context.Context, report func(Update)) context.Context {
	return context.WithValue(ctx, reporterKey{}, report)
}

// ForSite returns a context whose steps have the name of a site in their updates.
func ForSite(ctx context.Context, site string) context.Context {
	report, ok := ctx.Value(reporterKey{}).(func(Update))
	if !ok {
		return ctx
	}
	return WithReporter(ctx, func(u Update) {
		u.Site = site
		report(u)
	})
}

// A Step counts the bytes of one slow operation. It is safe for concurrent use.
type Step struct {
	done, total atomic.Int64
	stop        chan struct{}
	wg          sync.WaitGroup
}

// Start begins a step of total bytes, or of unknown size if total is 0. The caller must call [Step.End].
func Start(ctx context.Context, name string, total int64) *Step {
	s := new(Step)
	s.total.Store(total)
	s.start(ctx, name, s.done.Load)
	return s
}

// Watch is like [Start] for work that another program does. Each update calls measure to get the number
// of bytes processed.
func Watch(ctx context.Context, name string, measure func() int64) *Step {
	s := new(Step)
	s.start(ctx, name, measure)
	return s
}

func (s *Step) start(ctx context.Context, name string, measure func() int64) {
	s.stop = make(chan struct{})
	report, ok := ctx.Value(reporterKey{}).(func(Update))
	if !ok {
		return
	}

	s.wg.Go(func() {
		due := timing.After(ctx, Delay)
		for reported := false; ; reported = true {
			finished := false
			select {
			case <-due:
			case <-s.stop:
				finished = true
			}

			if reported || !finished {
				report(Update{Step: name, Done: measure(), Total: s.total.Load(), Finished: finished})
			}
			if finished {
				return
			}
			due = timing.After(ctx, interval)
		}
	})
}

// Add adds to the bytes processed and to the total.
func (s *Step) Add(done, total int64) {
	s.done.Add(done)
	s.total.Add(total)
}

// Write counts the bytes of p as processed. It never fails.
func (s *Step) Write(p []byte) (int, error) {
	s.done.Add(int64(len(p)))
	return len(p), nil
}

// End ends the step. It sends a last update if there was an earlier one.
func (s *Step) End() {
	close(s.stop)
	s.wg.Wait()
}
