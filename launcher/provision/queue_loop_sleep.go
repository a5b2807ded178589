package provision

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
)

// sleepState is the part of a [queueLoop] that follows the launcher's sleeps.
type sleepState struct {
	watcher       *sleep.Watcher
	count         int  // number of sleeps so far
	catchingUp    bool // the queue is suspended until [queueDriver.catchUp] has finished
	onlyDownloads bool // all work was done during the sleep, and its results are being downloaded

	hubAsked  chan struct{} // closed when the hub has reported on the last sleep, or was given up; nil after that
	startOver func()        // ends the waits of [queueDriver.catchUp]; nil before its first call
}

// checkSleep starts to catch up if the launcher has slept since the last call. It returns the current time.
func (l *queueLoop) checkSleep() time.Time {
	d := l.d
	s := &l.sleep
	slept := s.watcher.Slept()
	now := time.Now()
	if l.phase == preparing || slept == 0 {
		return now
	}

	d.log.Info("the launcher has slept", "for", slept)
	d.login.noteHubLost()
	l.queue.Slept(now.Round(0).Add(-slept))
	l.queue.Ends.Unwatch()
	s.count++
	if !l.isActive() {
		return now
	}

	if s.hubAsked == nil {
		s.hubAsked = make(chan struct{})
	}
	if s.startOver != nil {
		s.startOver()
	}
	if !s.catchingUp {
		s.catchingUp = true
		d.owner.spawn(d.catchUp)
	}
	return now
}

// noteHubAsked ends the waits of [Provisioner.AwaitHubReports], unless the launcher has slept again since it
// counted the given number of sleeps.
func (s *sleepState) noteHubAsked(sleeps int) {
	if s.hubAsked != nil && s.count == sleeps {
		close(s.hubAsked)
		s.hubAsked = nil
	}
}

// estimateSleep estimates the core hours of a sleep that the hub has not measured, if there is one.
func (l *queueLoop) estimateSleep() {
	if _, uncounted := l.queue.Meter.Uncounted(); uncounted {
		l.queue.Estimate(time.Now(), l.walltime())
	}
}
