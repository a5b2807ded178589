package provision

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// retry repeats a step of preparing a host after transient errors: until the lease ends while
// the login is broken, else a few times. It warns once. It does not repeat a step that timed
// out at a site that has never answered.
func (r *Site) retry(ctx context.Context, h *host.Host, what string, do func() error) error {
	var lost time.Time // when it first failed
	wait, tries := redialBackoff.First, 0
	for {
		again := r.loggedIn()
		err := do()
		detached := errors.Is(err, gat.ErrDetached)
		if err == nil || ctx.Err() != nil || !detached && gat.ClassOf(err) != gat.Transient {
			return err
		}
		r.mu.Lock()
		silent := !r.answered && errors.Is(err, context.DeadlineExceeded)
		r.mu.Unlock()
		if !broken(h) {
			tries++
		}
		now := time.Now()
		if lost.IsZero() {
			lost = now
		}
		if silent || tries > maxRestarts || now.Sub(lost) > r.lease() {
			return err
		}
		if lost == now {
			r.warn(fmt.Sprintf("%s did not succeed and is tried again: %s", what, format.Shortened(format.OneLine(err), maxReason)))
		}
		if detached {
			r.detached(err, lost)
		}
		select {
		case <-time.After(wait):
		case <-again:
		case <-ctx.Done():
			return err
		}
		wait = redialBackoff.Next(wait)
	}
}

// replacePilot starts a pilot on a host in the place of one that is gone, unless that happened too
// often there, and reports whether it does. The lock is held.
func (r *Site) replacePilot(h *siteHost, gone string) bool {
	if h == nil {
		return false
	}
	if h.forgive(); h.restarts >= maxRestarts || r.finishing || r.deps.Demand.Over() {
		return false
	}
	h.restarts++
	r.warn(gone + "; starting another")
	r.restartPilot(h)
	return true
}

// restartPilot starts a pilot on a host that has had one. The lock is held.
func (r *Site) restartPilot(h *siteHost) {
	if r.deploying++; r.waitsForWork() && r.status.State != record.SiteFailed {
		r.err = nil // of an earlier try
	}
	r.p.deploys.Go(func() {
		err := h.revive(r.p.work, func() error { return h.startPilot(r.p.work) })
		if err != nil && r.p.work.Err() == nil {
			r.warn(format.OneLine(err))
		}
		stays, needsUser := err != nil && r.waitsForWork(), errors.Is(err, gat.ErrDetached)
		r.update(func() {
			r.deploying--
			if stays && (needsUser || r.status.State == record.SiteDetached) {
				r.resting, r.needsUser = append(r.resting, h), needsUser // until the login is back
			}
			if err != nil && !(stays && needsUser) && r.err == nil && r.p.work.Err() == nil {
				r.err = err
			}
		})
	})
}

// sessionJoins is how often each pilot of a host may come again in a session that stays.
const sessionJoins = 1000

// waitsForWork reports whether pilots wait for more work, leave when none comes, and are started
// again on demand.
func (r *Site) waitsForWork() bool { return r.cfg.Idle > 0 }

// unneeded reports whether a pilot that is gone is no loss: it comes again when there is work.
func (r *Site) unneeded(reason wire.Reason) bool {
	return r.waitsForWork() && (reason.Code == wire.ReasonNoWork || reason.Code == wire.ReasonLeaseOver || r.deps.Demand.Workload().Jobs == 0)
}

// nudge starts the pilots again that were not needed, when there is work for them.
func (s hostsSite) nudge() {
	r := s.r
	r.mu.Lock()
	some := r.mayWake() && !r.needsUser
	r.mu.Unlock()
	if some {
		some, _ = r.deps.Demand.Wants(time.Now(), r.site.Name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; some && len(r.resting) > 0 && r.deploying < host.MaxHosts && !r.deps.Demand.Over(); r.resting = r.resting[1:] {
		r.restartPilot(r.resting[0])
	}
}

// mayWake reports whether pilots rest at a site that is not known to be out of reach. The lock is held.
func (r *Site) mayWake() bool {
	return len(r.resting) > 0 && (r.status.State != record.SiteDetached || r.err == nil)
}

// forgive forgets a host's losses of long ago: a session that stays loses its agents whenever this
// machine sleeps. The site's lock is held.
func (h *siteHost) forgive() {
	if h.r.waitsForWork() && time.Since(h.forgiven) > h.r.patience() {
		h.restarts, h.hubRestarts, h.restores, h.forgiven = 0, 0, 0, time.Now().Round(0)
	}
}

// revive starts an agent in the place of one that is gone. An agent that is leaving may remove
// the session's directory meanwhile; then revive prepares the host and tries again.
func (h *siteHost) revive(ctx context.Context, start func() error) error {
	for tries := 0; ; tries++ {
		err := h.upkeep.restore(ctx, h)
		if err == nil {
			err = start()
		}
		if err == nil || ctx.Err() != nil || tries == maxRestarts {
			return err
		}
		if there, look := h.upkeep.equipped(ctx, h); there || look != nil {
			return err
		}
	}
}

func (s hostsSite) equipped(ctx context.Context, h *siteHost) (bool, error) {
	return h.Equipped(ctx, s.r.cfg.Session)
}

// restore prepares a host again if its files are gone, as after a reboot. It does so only
// once, since scratch space that keeps being emptied is of no use. Losses before the next
// pilot has joined do not count: agents that fail to start remove the files themselves.
func (s hostsSite) restore(ctx context.Context, h *siteHost) error {
	r := s.r
	h.restoring.Lock()
	defer h.restoring.Unlock()
	there, err := s.equipped(ctx, h)
	if err != nil || there {
		return err
	}
	r.mu.Lock()
	h.forgive()
	joined, before := r.joined, h.restores
	h.restores++
	r.mu.Unlock()
	if rested := r.waitsForWork() && r.site.NoHub; !rested && (before > maxRestarts || before > 0 && joined > h.restored) {
		return gat.SiteErrorf(h.Name, "what was put on %s is gone again (%s is emptied?): %s", h.Hostname, h.Base, host.ScratchHint)
	}
	h.restored = joined
	if !r.waitsForWork() { // else the last agent that left has removed it
		r.warn(fmt.Sprintf("what was put on %s is gone, as after a reboot; preparing it again", h.Hostname))
	}
	// Others read what is known of h: it must stay as it is.
	again := &host.Host{Name: h.Name, Behind: h.Behind, Gat: h.Gat}
	if err := r.installer.LookAt(ctx, again, h.Scratch); err != nil {
		return err
	}
	store := again
	if h.store != nil {
		store = &host.Host{Name: h.Name, Gat: h.Gat, Beside: again.SessionDir(r.cfg.Session)}
		if err := r.installer.LookAt(ctx, store, h.store.Scratch); err != nil {
			return err
		}
	}
	if err := r.installer.Bring(ctx, store, path.Dir(h.Binary) == store.Base); err != nil {
		return err
	}
	again.Binary = store.Binary
	if again.Binary != h.Binary {
		return gat.SiteErrorf(h.Name, "the pilot was at %s and is now at %s: not going on there", h.Binary, again.Binary)
	}
	return nil
}

// findHub prepares the connection to an earlier launcher's hub. If that is dead, another takes its place.
func (h *siteHost) findHub() (err error) {
	h.noteListening(h.r.earlier.Addresses...)
	for _, t := range h.r.earlier.HubTokens {
		err = errors.Join(err, h.r.admit(t))
	}
	return err
}

// findPilots waits for the host's pilots of an earlier launcher, and returns how many of count are missing.
func (h *siteHost) findPilots(ctx context.Context, count int) int {
	r, started := h.r, h.r.earlier.Pilots[h.Behind]
	r.update(func() { h.pilots = started })
	for i := 0; i < started && len(h.hubs) == 0; i++ {
		r.wg.Go(func() { h.stayAttached(r.p.life, r.pilotSocket(i), make(chan error, 1)) })
	}
	if !r.earlier.Wanted(ctx) {
		return 0
	}
	h.allot()
	alive := r.earlier.Alive(ctx, h.Hostname)
	r.change(func(c *record.SiteChanged) { c.Submitted += alive })
	return count - alive
}

// findJobs takes over the jobs that are in the queue, and reports whether pilots are still wanted.
func (b *queueSite) findJobs(ctx context.Context) bool {
	if !b.r.earlier.Wanted(ctx) {
		return false
	}
	ids, err := b.findLost(ctx, doubt{since: time.Now().Add(-doubtTime)})
	if err != nil { // their pilots count when they call
		b.r.deps.Log.Info("jobs of the earlier launcher not found", "site", b.r.site.Name, "error", err)
	}
	each := 1
	if b.r.site.Shape == gat.Multi {
		each = b.r.request.Count()
	}
	b.call(func(l *queueLoop) {
		l.tokens, l.growth.jobs = b.r.earlier.PilotTokens, ids
		l.submissions = int(b.r.deps.Keys.Epoch) << 16 // boot files get new names
		l.submitted(ids, each, nil)
		if b.r.site.MaxCoreHours > 0 {
			l.queue.GiveUp(errors.New("how much of max_core_hours is left is not known, so no more pilots are submitted"))
		}
	})
	return true
}

// wasAway reports whether the connection to the hub broke in the last minutes. Then a pilot that has left,
// or was never seen, may have done its work under a manager.
func (l *queueLoop) wasAway() bool {
	return time.Since(time.Unix(l.r.awayAt.Load(), 0)) < 3*time.Minute
}
