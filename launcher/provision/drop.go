package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A dropped site gets no further pilots or work. Its pilots leave when their tasks have ended and their results have
// arrived. The site is then cleaned up while the session continues.

// errDropped stops the driver of a dropped site. It is no failure of that site.
var errDropped = errors.New("the site was dropped")

// dropPoll is how often a dropped site checks whether its pilots are done.
const dropPoll = time.Second

// Drop drops the named site. For the site of a previous launcher, it must be called before [Provisioner.Add].
func (p *Provisioner) Drop(name string) {
	p.dropped.Store(name, true)
	p.deps.Node.Do(func(now mono.Instant, n *core.Node) { core.DropSite(n, now, name) })
	if s := p.Site(name); s != nil {
		s.beginDrop()
	}
}

// IsDropped reports whether [Provisioner.Drop] was called for a site.
func (p *Provisioner) IsDropped(name string) bool {
	_, isDropped := p.dropped.Load(name)
	return isDropped
}

// HasFailedUnused reports whether the site has failed before it got a pilot, so that another entry can take its place. That
// excludes a cloud, which may have spent a part of its cap, and a public hub, which other sites may expect.
func (s *Site) HasFailedUnused() bool {
	isReplaceable := !s.Paid() && s.request.PublicPort == 0
	return isReplaceable && s.Failure() != nil && !s.HasHadPilots()
}

// HasHadPilots reports whether a pilot has joined, or the site's scheduler has accepted a job.
func (s *Site) HasHadPilots() bool { return s.login.mayHaveWork.Load() }

func (s *Site) isDropped() bool { return s.owner.IsDropped(s.Name()) }

// beginDrop stops the site's supply of pilots, and winds the site down in the background. Only the first call has an effect.
func (s *Site) beginDrop() {
	if s.windsDown.Swap(true) {
		return
	}
	if d, ok := s.driver.(*queueDriver); ok {
		d.call(func(l *queueLoop) { l.growth.hurries = l.isActive() })
	}
	s.driver.stop(errDropped)
	s.wg.Go(func() { s.windDown(s.owner.work) })
}

// windDown releases the pilots of a dropped site, and then cleans it up. It leaves the cleanup to the end of the session if
// that could harm another site.
func (s *Site) windDown(ctx context.Context) {
	sleeps := s.owner.sleeps.Watch()
	var contact hubContact
	if s.earlier != nil { // pilots may still be looking for this launcher
		contact.check(time.Now(), false)
	}

	for backoff.Sleep(ctx, dropPoll) {
		isDone, inContact := s.releasePilots(ctx)
		if s.Paid() { // the renter terminates its instances itself
			continue
		}

		isSettled := contact.check(time.Now(), inContact && sleeps.Slept() == 0)
		if isDone && isSettled && s.mayCleanEarly() {
			s.cleanEarly(ctx)
			return
		}
	}
}

// releasePilots asks the site's pilots without work to leave. It reports whether no pilot or result is left, and whether
// the launcher would know of one.
func (s *Site) releasePilots(ctx context.Context) (isDone, inContact bool) {
	type view struct{ isDone, inContact bool }
	answer := make(chan view, 1)
	err := s.deps.Node.Call(ctx, func(now mono.Instant, n *core.Node) {
		hosts := core.HostsOf(n, s.Name())
		knowsWork := hosts.HasJobs() || s.earlier == nil // a launcher that takes over submits its job late
		if knowsWork {
			n.Release(now, hosts.Pilots())
		}

		_, busy := hosts.Load(nil)
		isUsed := slices.ContainsFunc(hosts.Names(), func(name string) bool { return busy[name] })
		answer <- view{len(hosts.Pilots()) == 0 && !isUsed, knowsWork && hosts.InContact()}
	})
	if err != nil {
		return false, false
	}

	v := <-answer
	lacksHub := s.hasStartedHub() && !s.isHubConnected()
	awaitsHub := s.hasNewHub() || lacksHub
	maySoonHearMore := s.Reconnecting() || s.Searching() || awaitsHub
	return v.isDone && !s.deps.Demand.NeedsHubs(s.Name()), v.inContact && !maySoonHearMore
}

// mayCleanEarly reports whether the cleanup of the site would leave all other sites and jobs alone.
func (s *Site) mayCleanEarly() bool {
	hasUnknownJobs := s.deps.OnlyCollects || (s.earlier != nil && s.earlier.OtherJobs)
	others := s.owner.Sites()
	if hasUnknownJobs || len(others) < len(s.owner.Requests()) {
		return false
	}
	return !slices.ContainsFunc(others, func(other *Site) bool { return other != s && s.mayShareWith(other) })
}

// mayShareWith reports whether another site may have files, processes or batch jobs that the cleanup of s would remove. That
// finds them by the name of the session.
func (s *Site) mayShareWith(other *Site) bool {
	state := other.status.get().State
	switch {
	case other.Paid(), state == record.SiteClean, other.standsBy.Load():
		return false
	case state.LoggingIn(), state == record.SiteStarting: // its hosts are not all known
		return !other.isDropped() || len(other.allHosts()) > 0
	}

	mayShareQueue := s.traits.Scheduler != "" && s.traits.Scheduler == other.traits.Scheduler
	if mayShareQueue && (s.sharedPath() == "" || other.sharedPath() == "") {
		return true
	}
	sharesDir := func(a, b string) bool { return a != "" && a == b }
	if sharesDir(s.sharedPath(), other.sharedPath()) || sharesDir(s.config.Scratch, other.config.Scratch) {
		return true
	}

	names := other.hostNames()
	return slices.ContainsFunc(s.hostNames(), func(name string) bool { return slices.Contains(names, name) })
}

// hostNames returns the names that the site's hosts and the nodes of its pilots have reported.
func (s *Site) hostNames() (names []string) {
	s.hostsSeen.Range(func(name, _ any) bool {
		names = append(names, name.(string))
		return true
	})
	return names
}

// noteHost records a name for [Site.hostNames].
func (s *Site) noteHost(name string) { s.hostsSeen.Store(name, true) }

// cleanEarly cleans up the site while the session continues.
func (s *Site) cleanEarly(ctx context.Context) {
	select {
	case s.cleaning <- struct{}{}:
		defer func() { <-s.cleaning }()
	case <-ctx.Done():
		return
	}
	if ctx.Err() != nil { // the session's own cleanup has come first
		return
	}

	s.halt()
	pollWhile(ctx, stopTimeout, s.isDeploying)
	s.finish(s.owner.life, false)
	if s.UncleanReason() == nil {
		s.deps.Node.Do(func(now mono.Instant, n *core.Node) { core.ForgetSite(n, now, s.Name()) })
		s.status.set(record.SiteClean)
	}
}

// isDeploying reports whether an operation that may start pilots is in progress.
func (s *Site) isDeploying() (busy bool) {
	if d, ok := s.driver.(*queueDriver); ok {
		d.call(func(l *queueLoop) { busy = l.submitting || l.growth.sending })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return busy || s.deploying > 0
}

// awaitEarlyCleanups waits until no dropped site is being cleaned up. That site may have a host of s.
func (s *Site) awaitEarlyCleanups(ctx context.Context) {
	isCleaning := func(other *Site) bool { return other != s && len(other.cleaning) > 0 }
	for slices.ContainsFunc(s.owner.Sites(), isCleaning) && backoff.Sleep(ctx, dropPoll) {
	}
}

// finishLast is the site's part of [Provisioner.Clean]. It repeats an early cleanup only if that has left something.
func (s *Site) finishLast(ctx context.Context, failed, offline bool) {
	s.cleaning <- struct{}{}
	defer func() { <-s.cleaning }()
	if s.ending() && s.UncleanReason() == nil {
		return
	}

	s.cleaner.reset(offline)
	s.finish(ctx, failed)
}
