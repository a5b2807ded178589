package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Timeouts for the cleanup of a site.
const (
	cleanTimeout  = 10 * time.Minute // limit for the cleanup of all hosts even if it makes progress, unless the site's timeout is longer
	cleanSilence  = 10 * time.Second // how long a host may take to accept a command of the cleanup
	scriptSilence = 20 * time.Second // how long a cleanup script may be silent if the site's timeout does not apply
	minSilence    = 3 * time.Second  // lower limit of the response timeout, for a site that was already unresponsive
	leaveTimeout  = 3 * time.Second  // time for hubs and pilots to exit by themselves before they are killed
)

// maxRemains limits how many reports of directories that pilots could not remove are stored per site.
const maxRemains = 1000

// A cleaner removes the session's resources from the hosts of a site, and records any leftovers.
type cleaner struct {
	site   *Site
	waited time.Duration // how long the site has not answered just before the cleanup

	// offline is set if this machine was offline when the cleanup began; see [Provisioner.IsOffline]. The cleanup then
	// makes only brief attempts to log in.
	offline bool

	drained     chan struct{} // closed when the site's batch jobs no longer use its hosts
	noteDrained func()        // closes drained; it may be called again

	mu      sync.Mutex
	remains []core.Remains // directories that pilots could not remove, on hosts that the launcher cannot clean
	err     error          // why resources may remain
}

func newCleaner(s *Site) *cleaner {
	c := &cleaner{site: s, drained: make(chan struct{})}
	c.noteDrained = sync.OnceFunc(func() { close(c.drained) })
	return c
}

// reset prepares for the cleanup at the end of the session.
func (c *cleaner) reset(offline bool) {
	c.offline = offline
	c.waited = 0
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = nil
}

// NoteRemains stores a pilot's report of a directory that it could not remove. It ignores reports
// from hosts that the launcher cleans itself.
func (s *Site) NoteRemains(e core.Remains) {
	if _, cleaned := s.driver.hostName(e.Peer); cleaned {
		return
	}
	c := s.cleaner
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.remains) < maxRemains {
		c.remains = append(c.remains, e)
	}
}

// UncleanReason returns why resources may remain at the site after the cleanup, or nil if the site is
// clean.
func (s *Site) UncleanReason() hint.Failures {
	c := s.cleaner
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		return nil
	}
	return shortLine(gat.WithoutSite(c.site.Name(), c.err))
}

// finish ends the site's hubs and pilots, and removes everything that the session has created there.
func (s *Site) finish(ctx context.Context, failed bool) {
	defer s.cleaner.noteDrained()
	if s.cleaner.offline {
		s.cleaner.waited = cleanSilence - minSilence
	} else {
		s.awaitPilots(ctx)
		s.deleteStored(ctx)
	}
	s.endCreations(ctx)
	s.driver.finish(ctx, failed)
}

// retire asks the site's hubs and pilots to exit.
func (s *Site) retire(ctx context.Context) {
	err := s.deps.Node.Call(ctx, func(now mono.Instant, n *core.Node) {
		n.Retire(now, s.Name(), wire.Reason{Code: wire.ReasonRunOver})
	})
	if err != nil { // only log the error: the cleanup script kills the hubs and pilots in any case
		s.log.Debug("cannot ask the agents to leave", "error", err)
	}
}

// A drainFunc ends the pilots that do not run on a site's hosts, such as those in batch jobs. It may call release
// as soon as they no longer need those hosts.
type drainFunc func(ctx context.Context, release func()) error

// run cleans all hosts of the site and reports the result. If drain is not nil, run first waits until that returns or
// releases the hosts.
func (c *cleaner) run(ctx context.Context, failed bool, drain drainFunc) {
	s := c.site
	if len(s.allHosts()) == 0 && len(s.ledger.openJobs()) == 0 && len(s.ledger.openShells()) == 0 {
		return
	}

	silence := cleanSilence - c.waited
	if silent, since := s.login.silence(); silent { // subtract the time already spent waiting for the site's first answer
		silence = max(minSilence, silence-time.Since(since))
	}

	if failed || s.Failure() != nil {
		s.logs.fetch(ctx)
	}

	s.status.set(record.SiteCleaning)
	var drainErr error
	drained := make(chan struct{})
	released := make(chan struct{})
	go func() {
		defer close(drained)
		if drain != nil {
			drainErr = drain(ctx, func() { close(released) })
		}
	}()
	select {
	case <-released:
	case <-drained:
		if drainErr != nil {
			silence = min(silence, cleanSilence/2) // shorten the timeout, because the head node itself may be unresponsive
		}
	}

	c.noteDrained()
	c.awaitOtherQueues()

	left, hostsErr := c.cleanHosts(ctx, silence)
	<-drained
	shellsErr := c.endShells(ctx, silence)
	s.status.emitTransferred()

	remains, remainsErr := c.recordRemains()
	c.report(errors.Join(drainErr, hostsErr, shellsErr, remainsErr), append(left, remains...))
}

// awaitOtherQueues waits for the batch jobs of the sites whose shared directory has the same path as this site's. They
// may be queues of one cluster, whose pilots write their last results there or give them to a hub on the same head node.
// See TestQueuesShareHome.
func (c *cleaner) awaitOtherQueues() {
	dir := c.site.sharedPath()
	for _, other := range c.site.owner.Sites() {
		if dir != "" && other.sharedPath() == dir {
			<-other.cleaner.drained
		}
	}
}

// cleanHosts cleans all hosts, and returns the leftovers that they report. It ignores the deadline of ctx,
// because removing many files takes long on a busy host. A host that has accepted a command gets the
// site's timeout, unless its login ends or the user stops waiting.
func (c *cleaner) cleanHosts(ctx context.Context, silence time.Duration) (left []string, err error) {
	s := c.site
	ctx, cancel := timing.WithTimeout(context.WithoutCancel(ctx), max(cleanTimeout, s.login.Timeout()))
	defer cancel()

	slow := timing.AfterFunc(ctx, slowStep, func() {
		s.status.note(s.stopWaitingHint("still removing the run's files; waiting up to " + format.FormatDuration(s.login.Timeout())))
	})
	defer slow.Stop()

	// Clean the hosts behind the login host first, because its hub may be the only route to them.
	for _, behind := range []bool{true, false} {
		ctx, watchdog := host.WithWatchdog(ctx, silence, scriptSilence)
		if !behind {
			s.retire(ctx)
		}

		hosts := slices.DeleteFunc(s.allHosts(), func(h *siteHost) bool { return (h.Behind != "") != behind })
		lefts := make([][]string, len(hosts))
		errs := make([]error, len(hosts))
		waitFor := make([]atomic.Bool, len(hosts)) // the host has accepted a command of its cleanup, which is still in progress
		watchdog.Extend(s.login.Timeout(), func() bool {
			for i, h := range hosts {
				if waitFor[i].Load() && h.Gat.Connected() {
					return !isClosed(s.owner.hurried)
				}
			}
			return false
		})

		var wg sync.WaitGroup
		for i, h := range hosts {
			wg.Go(func() {
				probed := h.Dir().Base != "" // a host that has never finished a command is not worth a long wait
				ctx := gat.WithProgress(ctx, func() { waitFor[i].Store(probed) })
				defer waitFor[i].Store(false)

				lefts[i], errs[i] = h.clean(ctx)
				if errs[i] == nil {
					watchdog.Answered()
				}
			})
		}
		wg.Wait()

		if watchdog.Stop() {
			silence = minSilence
		}
		left = append(left, slices.Concat(lefts...)...)
		err = errors.Join(err, errors.Join(errs...))
	}
	return left, err
}

// stopWaitingHint adds the way to end a slow cleanup to a message.
func (s *Site) stopWaitingHint(text string) string {
	return hint.Add(text, fmt.Sprintf("to stop waiting, press Ctrl-C twice, and run zorilla gc %s later", s.cfg.Session))
}

// endShells removes the jobs that run commands on the head node. If there are any, it closes the site's login, so
// it must be the last step that uses the site. Like cleanHosts, it ignores the deadline of ctx.
func (c *cleaner) endShells(ctx context.Context, silence time.Duration) error {
	s := c.site
	if len(s.ledger.openShells()) == 0 {
		return nil
	}

	s.closeLogins() // a login removes its job when it is closed, but would replace a job that is cancelled
	open := s.ledger.openShells()
	if len(open) == 0 {
		return nil
	}

	// The other jobs belong to a broken login or to a previous launcher.
	conn, err := gat.NewSite(s.login.config)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := cleanup.CancelQueued(context.WithoutCancel(ctx), conn, s.deps.Polls, open, cleanup.CancelOptions{Silence: silence}); err != nil {
		return err
	}
	return s.ledger.removeAll(open, "no longer at the server")
}

// recordRemains adds the directories that pilots could not remove to the ledger (the run's list of created
// resources), and returns a description of each.
func (c *cleaner) recordRemains() (left []string, err error) {
	c.mu.Lock()
	remains := slices.Clone(c.remains)
	c.mu.Unlock()
	ledger := c.site.ledger
	for _, m := range remains {
		left = append(left, m.Peer.Name+": "+m.What)
		err = errors.Join(err, ledger.addExisting(record.KindDir, m.Peer.Name, record.Details{Path: m.Dir}))
	}
	return left, err
}

// report sets the site's final state. The argument failure is the reason why the cleanup is incomplete,
// and left describes the resources that are known to remain.
func (c *cleaner) report(failure error, left []string) {
	s := c.site
	errs := []error{failure}
	for _, text := range left {
		errs = append(errs, errors.New("left behind: "+text))
	}
	err := errors.Join(errs...)

	if err == nil {
		s.status.set(record.SiteClean)
		return
	}
	c.setUnclean(err, shortLine(gat.WithoutSite(s.Name(), err)), max(1, len(left)))
	if failure == nil {
		advice := fmt.Sprintf("remove them, or ask the administrator to; then run zorilla gc %s", s.cfg.Session)
		s.status.warn(hint.Add("some files or processes of the run could not be removed", advice))
		return
	}
	if c.isUnreachable() {
		text := fmt.Sprintf("the site cannot be reached, so its pilots were not stopped; they may work for up to %s, and their results stay",
			format.FormatDuration(s.login.lease))
		advice := fmt.Sprintf("when you are online again, zorilla attach %[1]s stops them and downloads the results, and zorilla gc %[1]s discards all", s.cfg.Session)
		s.status.warn(hint.Add(text, advice))
		return
	}
	text := fmt.Sprintf("any remaining processes and files are removed automatically when the lease expires, within %s; undelivered results stay",
		format.FormatDuration(s.login.lease))
	s.status.warn(hint.Add(text, fmt.Sprintf("when the site can be reached, zorilla attach %[1]s downloads any results, and zorilla gc %[1]s removes the rest", s.cfg.Session)))
}

// isUnreachable reports whether the site had work when this machine went offline, and still has no login.
func (c *cleaner) isUnreachable() bool {
	login := c.site.login
	return c.offline && login.mayHaveWork.Load() && !login.Connected()
}

// setUnclean records why resources may be left, and shows the failures to the user.
func (c *cleaner) setUnclean(err error, failures hint.Failures, leftovers int) {
	c.mu.Lock()
	c.err = err
	c.mu.Unlock()
	c.site.status.change(func(status *record.SiteChanged) {
		status.State = record.SiteUnclean
		status.Leftovers = leftovers
		status.SetFailures(failures)
	})
}
