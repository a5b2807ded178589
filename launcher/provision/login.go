package provision

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// redialBackoff paces the attempts to connect to a host again.
var redialBackoff = backoff.Policy{First: 500 * time.Millisecond, Max: 10 * time.Second}

// recentLoss is the time after a lost connection to the hub during which a pilot that disappeared is not
// counted as failed.
const recentLoss = 3 * time.Minute

// slowStep is the duration of a step on a host after which the user is told about the wait.
const slowStep = 20 * time.Second

// A login is the connection to a site, together with the times of its first use and its last failure. It
// is safe for concurrent use.
type login struct {
	*gat.Site
	config    gat.SiteConfig
	session   wire.SessionID
	lease     time.Duration // how long the site's workers continue without the connection
	maxOutage time.Duration // how long the launcher waits for the site if that has work; at most the lease
	status    *reporter
	sleeps    *sleep.Detector
	retries   bool // beginWith retries, because other sites would repeat the site's work if the first login failed

	begun       atomic.Bool // the first login has succeeded or failed
	mayHaveWork atomic.Bool // a pilot has joined, or a batch job was submitted

	mu        sync.Mutex
	firstUse  time.Time     // when the first request was sent to a host of the site
	answered  bool          // at least one host of the site has responded
	hubLostAt time.Time     // when the connection to the hub was last found broken, by the wall clock
	notedAt   time.Time     // when the user was last told about a slow step
	redialed  chan struct{} // closed and replaced when the user has logged in again
}

// begin logs in for the first time.
func (l *login) begin(ctx context.Context) error { return l.beginWith(ctx, l.Login) }

// beginWith makes the first contact with the site by calling connect. If l.retries is set, it retries after transient
// errors until the site's timeout has passed. That timeout restarts when this machine wakes.
// See TestAttachMissesOneSite and TestAttachMissesCloud.
func (l *login) beginWith(ctx context.Context, connect func(context.Context) error) error {
	defer l.begun.Store(true)

	began := time.Now()
	sleeps := l.sleeps.Watch()
	for tries := 0; ; tries++ {
		err := connect(ctx)
		if !l.retries || gat.ClassOf(err) != gat.Transient {
			return err
		}
		if sleeps.Slept() > 0 {
			began = time.Now()
		}
		if time.Since(began) >= l.Timeout() || !backoff.Sleep(ctx, redialBackoff.Delay(tries)) {
			return err
		}

		if tries == 0 {
			limit := format.FormatDuration(l.Timeout())
			l.status.warnOf(fmt.Errorf("retrying for %s before the site's work starts elsewhere: %w", limit, shortLine(err).Err()))
		}
	}
}

// noteUse records that a request is about to be sent to a host of the site.
func (l *login) noteUse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstUse.IsZero() {
		l.firstUse = time.Now()
	}
}

// noteAnswer records that a host of the site has answered.
func (l *login) noteAnswer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered = true
}

// silence reports whether no host has ever answered, and when the first request was sent.
func (l *login) silence() (silent bool, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.answered, l.firstUse
}

// noteHubLost records that the connection to the site's hub is broken.
func (l *login) noteHubLost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hubLostAt = time.Now().Truncate(time.Second)
}

// lastHubLoss returns the time of the last call to noteHubLost, or zero.
func (l *login) lastHubLoss() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hubLostAt
}

// recentlyDisconnected reports whether the connection to the hub broke recently. In that case a pilot that
// has exited or was never seen may have done its work unobserved, directed by a node at the site.
func (l *login) recentlyDisconnected() bool { return time.Since(l.lastHubLoss()) < recentLoss }

// nextRedial returns a channel that is closed when the user has logged in again.
func (l *login) nextRedial() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.redialed
}

// redial logs in to the site again if the connection is lost. It then logs in again to each host behind
// the login host whose login is broken and needs user input.
func (l *login) redial(ctx context.Context, hosts []*siteHost) error {
	lost := l.Detached() || isClosed(l.Broken())
	if lost {
		if err := l.Login(ctx); err != nil {
			return err
		}
	}

	var errs []error
	for _, h := range hosts {
		if h.Gat != l.Site && h.Gat.Detached() {
			lost = true
			errs = append(errs, h.Gat.Login(ctx))
		}
	}

	if lost {
		l.mu.Lock()
		close(l.redialed)
		l.redialed = make(chan struct{})
		l.mu.Unlock()
	}
	return errors.Join(errs...)
}

// reportDetached reports to the user that the connection has been lost since the given time, and how to
// restore it.
func (l *login) reportDetached(err error, since time.Time) {
	failures := l.status.line(err)
	if errors.Is(err, gat.ErrDetached) || l.Detached() {
		// Put the zorilla attach command in the message and not in a hint, so that one-line views such as
		// "zorilla ps" show it too.
		text := fmt.Sprintf("the site needs a new login, and \"zorilla attach %s\" brings it back; its workers continue until %s",
			l.session, format.Deadline(since.Add(l.lease)))
		failures = hint.Failures{{Text: text}}
	}

	l.status.changeIfNew(func(c *record.SiteChanged) {
		c.State = record.SiteDetached
		c.SetFailures(failures)
	})
}

// expect tells the user if a step, such as "probing lab", is slow. The caller calls the returned function when the
// step has ended. A site with many slow hosts gets at most one note a minute.
func (l *login) expect(ctx context.Context, step string) (done func()) {
	timer := timing.AfterFunc(ctx, slowStep, func() {
		l.mu.Lock()
		isDue := time.Since(l.notedAt) >= time.Minute
		if isDue {
			l.notedAt = time.Now()
		}
		l.mu.Unlock()

		if isDue {
			l.status.note(fmt.Sprintf("still %s; waiting up to %s for the host", step, format.FormatDuration(l.Timeout())))
		}
	})
	return func() { timer.Stop() }
}

// retry repeats a step on a host after transient errors, and warns once. While the login is broken
// it tries for [login.retryLimit], otherwise a few times. It does not repeat a step that has used up
// the site's timeout. A sleep of this machine counts towards neither limit. See TestSleepDuringStartOfHub.
func (l *login) retry(ctx context.Context, h *host.Host, step string, do func() error) error {
	var firstFailure time.Time
	wait := redialBackoff.First
	tries := 0
	sleeps := l.sleeps.Watch()
	for {
		redialed := l.nextRedial()
		began := time.Now()
		done := l.expect(ctx, step)
		err := do()
		done()

		detached := errors.Is(err, gat.ErrDetached)
		retryable := detached || gat.ClassOf(err) == gat.Transient
		if err == nil || ctx.Err() != nil || !retryable {
			return err
		}

		if !broken(h) {
			tries++
		}
		first := firstFailure.IsZero()
		slept := sleeps.Slept() > 0
		if first || slept {
			firstFailure = time.Now()
		}

		hung := !broken(h) && !slept && time.Since(began) >= l.Timeout()
		exhausted := tries > maxRestarts || time.Since(firstFailure) > l.retryLimit()
		if hung || exhausted {
			return err
		}

		if first {
			l.status.warnOf(fmt.Errorf("%s failed, retrying: %w", step, shortLine(err).Err()))
		}
		if detached {
			l.reportDetached(err, firstFailure)
		}

		select {
		case <-timing.After(ctx, wait):
		case <-redialed:
		case <-ctx.Done():
			return err
		}
		wait = redialBackoff.Next(wait)
	}
}

// retryLimit returns how long a broken login is retried. That is maxOutage if the site may have work or is detached.
// Otherwise waiting saves nothing, and the site's timeout applies.
func (l *login) retryLimit() time.Duration {
	if l.mayHaveWork.Load() || l.Detached() {
		return l.maxOutage
	}
	return min(l.maxOutage, l.Timeout())
}

// broken reports whether there is no login to a host at present.
func broken(h *host.Host) bool { return isClosed(h.Gat.Broken()) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// installProgress connects a [host.Installer] to the login and the status of its site.
type installProgress struct{ login *login }

func (p installProgress) State(state record.SiteState) { p.login.status.set(state) }
func (p installProgress) Sent(bytes int)               { p.login.status.countBytes(bytes, 0) }

func (p installProgress) Answered(platform string) {
	l := p.login
	l.noteAnswer()
	l.status.change(func(c *record.SiteChanged) { c.Platform = platform })
}
