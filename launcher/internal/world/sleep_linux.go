package world

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// CloseLaptop suspends the laptop. The timers of its launchers stand still, and have their remaining time left
// afterwards.
func (w *World) CloseLaptop(d time.Duration) {
	m := w.Laptop
	asleep := m.Processes()
	go w.checkFilesRest(d)

	w.during(d, "the laptop sleeps", func(n int) {
		m.unplugged += n
		for _, p := range asleep {
			p.pause(n)
			p.programsPaused += n
			p.sleep.suspend(n)
		}
	})
}

// SkipTime advances only the clock of the process's system, and takes no virtual time. To the process it looks like a
// suspension in which Go's monotonic clock has stood still.
func (p *Process) SkipTime(d time.Duration) {
	p.w.logFault("the clock of %s skips %v", p, d)
	p.w.update(func() { p.sleep.skipped = p.sleep.skipped.Add(d) })
}

// A sleepRecord has the pauses and suspensions of a process. The world's mutex guards it.
type sleepRecord struct {
	pausedAt time.Time    // the start of the current or last pause, which may be a suspension
	skipped  mono.Instant // see [Process.SkipTime]

	suspensions int       // the number of faults that suspend the process
	countedAt   time.Time // when suspensions last changed
	suspended   time.Duration
}

// suspend adds n to the number of suspensions.
func (s *sleepRecord) suspend(n int) {
	s.suspended = s.timeSuspended()
	s.countedAt = time.Now()
	s.suspensions += n
}

// timeSuspended returns the length of all suspensions until now.
func (s *sleepRecord) timeSuspended() time.Duration {
	if s.suspensions == 0 {
		return s.suspended
	}
	return s.suspended + time.Since(s.countedAt)
}

// pause adds n to the number of faults that stop the process. The caller holds w.mu.
func (p *Process) pause(n int) {
	if p.paused == 0 {
		p.sleep.pausedAt = time.Now()
	}
	p.paused += n

	hubResumes := p.role == wire.RoleHub && p.paused == 0
	for _, other := range p.w.processes {
		if hubResumes && other.machine.site == p.machine.site && !other.seemsSilent.Before(p.sleep.pausedAt) {
			other.seemsSilent = time.Now()
		}
	}
}

// awaitAwake waits until the process is not paused, and reports false if it ends first.
func (p *Process) awaitAwake() bool {
	return p.w.await(p.ctx, func() bool { return p.paused == 0 })
}

// checkAwake records a breach if a launcher does something while it sleeps. It ignores an action at the same
// virtual instant as the start of the sleep.
func (p *Process) checkAwake(format string, args ...any) {
	var asleep bool
	p.w.locked(func() { asleep = p.alive() && p.paused > 0 && time.Now().After(p.sleep.pausedAt) })
	if asleep {
		p.w.breach(Expectation, "%s sleeps, but "+format, append([]any{p}, args...)...)
	}
}

// checkFilesRest records a breach if an output file is created, removed or resized during the next d. It ignores
// the first and last instants, and a period in which a launcher is not asleep throughout.
func (w *World) checkFilesRest(d time.Duration) {
	const margin = time.Microsecond
	isLauncher := func(p *Process) bool { return p.role == wire.RoleLauncher }

	w.Sleep(margin)
	began := time.Now()
	launchers := w.find(isLauncher)
	before := w.outputSizes()
	w.Sleep(d - 2*margin)
	after := w.outputSizes()

	awake := w.find(func(p *Process) bool { return isLauncher(p) && p.paused == 0 })
	if len(launchers) == 0 || len(awake) > 0 || !slices.Equal(launchers, w.find(isLauncher)) {
		return
	}
	var hiddenByWorld bool // see [Launch.HideOutput]
	w.locked(func() { hiddenByWorld = !w.history.diskFailed.Before(began) })
	if !hiddenByWorld && !maps.Equal(before, after) {
		w.breach(Expectation, "the laptop sleeps, but its files %v have become %v", without(before, after), without(after, before))
	}
}

// outputSizes returns the sizes of the files in the laptop's output directories, by path.
func (w *World) outputSizes() map[string]int64 {
	sizes := make(map[string]int64)
	// Errors mean that a file has just been removed.
	_ = filepath.Walk(w.Laptop.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && !strings.HasPrefix(path, w.stateDir()) {
			sizes[path] = info.Size()
		}
		return nil
	})
	return sizes
}

// without returns the entries of a that b lacks.
func without(a, b map[string]int64) map[string]int64 {
	rest := maps.Clone(a)
	maps.DeleteFunc(rest, func(path string, size int64) bool {
		other, ok := b[path]
		return ok && other == size
	})
	return rest
}

// Timers implements system.System. Only the timers of a launcher can be stopped.
func (p *Process) Timers() timing.Clock {
	if p.role != wire.RoleLauncher {
		return timing.Real{}
	}
	return launcherClock{p}
}

// A launcherClock has timers that do not fire while their process is paused, and do not advance while it is suspended.
type launcherClock struct{ p *Process }

// elapsed returns the time that has counted for timers. The caller holds w.mu.
func (c launcherClock) elapsed() time.Duration {
	return time.Since(c.p.w.began) - c.p.sleep.timeSuspended()
}

func (c launcherClock) After(d time.Duration) <-chan time.Time {
	fired := make(chan time.Time, 1)
	c.AfterFunc(d, func() { fired <- time.Now() })
	return fired
}

func (c launcherClock) AfterFunc(d time.Duration, f func()) timing.Timer {
	t := &launcherTimer{clock: c, f: f}
	t.Reset(d)
	return t
}

func (c launcherClock) NewTicker(d time.Duration) timing.Ticker {
	ticks := make(chan time.Time, 1)
	t := &launcherTimer{clock: c, period: d}
	t.f = func() {
		select {
		case ticks <- time.Now():
		default: // the reader is slow, and misses a tick
		}
	}
	t.Reset(d)
	return timing.Ticker{C: ticks, Stop: func() { t.Stop() }}
}

func (c launcherClock) WithTimeoutCause(parent context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	if cause == nil {
		cause = context.DeadlineExceeded
	}
	inner, cancel := context.WithCancelCause(parent)
	ctx := &timeoutContext{Context: inner, cause: cause, done: make(chan struct{})}
	ctx.timer = &launcherTimer{clock: c, f: func() { cancel(cause) }}
	ctx.timer.Reset(d)
	if d <= 0 {
		cancel(cause)
	}

	context.AfterFunc(inner, func() {
		ctx.finish()
		ctx.timer.Stop()
	})
	return ctx, func() {
		cancel(nil)
		ctx.finish()
	}
}

// A launcherTimer is a timer of a [launcherClock].
type launcherTimer struct {
	clock  launcherClock
	f      func()
	period time.Duration // 0 unless the timer repeats

	// The world's mutex guards these fields.
	due     time.Duration // see [launcherClock.elapsed]
	pending *time.Timer   // fires no later than the timer is due; nil if the timer is stopped or has fired
}

func (t *launcherTimer) Stop() (wasPending bool) {
	t.clock.p.w.locked(func() { wasPending = t.disarm() })
	return wasPending
}

func (t *launcherTimer) Reset(d time.Duration) (wasPending bool) {
	t.clock.p.w.locked(func() {
		wasPending = t.disarm()
		t.arm(d)
	})
	return wasPending
}

// disarm stops the timer, and reports whether it was pending. The caller holds w.mu.
func (t *launcherTimer) disarm() bool {
	if t.pending == nil {
		return false
	}
	t.pending.Stop()
	t.pending = nil
	return true
}

// arm makes the timer due after d. The caller holds w.mu.
func (t *launcherTimer) arm(d time.Duration) {
	t.due = t.clock.elapsed() + d

	var pending *time.Timer
	pending = time.AfterFunc(d, func() {
		alive := t.clock.p.awaitAwake() // the goroutines of a killed process need their timers to end
		fires := false
		t.clock.p.w.locked(func() { fires = t.pending == pending && t.expire(alive) })
		if fires {
			t.f()
		}
	})
	t.pending = pending
}

// expire reports whether the timer fires now. It arms the timer again if a suspension has delayed it, or if it
// repeats. The caller holds w.mu.
func (t *launcherTimer) expire(alive bool) bool {
	if left := t.due - t.clock.elapsed(); alive && left > 0 {
		t.arm(left)
		return false
	}

	t.pending = nil
	if t.period > 0 {
		t.arm(t.period)
	}
	return true
}

// A timeoutContext ends when a [launcherTimer] fires. It has a channel of its own, because package context would
// otherwise give its children the error of the embedded context, which is never [context.DeadlineExceeded].
type timeoutContext struct {
	context.Context
	timer *launcherTimer
	cause error // of the timeout

	once sync.Once
	done chan struct{}
}

func (c *timeoutContext) finish() { c.once.Do(func() { close(c.done) }) }

func (c *timeoutContext) Done() <-chan struct{} { return c.done }

func (c *timeoutContext) Err() error {
	err := c.Context.Err()
	if err == nil {
		return nil
	}

	c.finish()
	if errors.Is(context.Cause(c.Context), c.cause) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *timeoutContext) Deadline() (deadline time.Time, ok bool) {
	c.timer.clock.p.w.locked(func() { deadline = time.Now().Add(c.timer.due - c.timer.clock.elapsed()) })
	if outer, ok := c.Context.Deadline(); ok && outer.Before(deadline) {
		return outer, true
	}
	return deadline, true
}
