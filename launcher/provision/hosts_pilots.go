package provision

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// joinPatience is how long a pilot may take from its start to its joining, without its lines of setup.
const joinPatience = 60 * time.Second

// setupPatience is how much longer a site's pilots may take for their lines of setup.
func setupPatience(site *sites.Site) time.Duration {
	if len(site.Setup) == 0 {
		return 0
	}
	return loginenv.SetupPatience
}

// noteSlowSetup tells, once, why the site's pilots may not have joined yet.
func (r *Site) noteSlowSetup() {
	if !r.slowSetup.Swap(true) {
		text := fmt.Sprintf("a pilot has not joined after %v; its lines of setup run first, and may take %v", joinPatience, setupPatience(r.site))
		r.deps.Events.Emit(record.Noted{Site: r.site.Name, Text: text})
	}
}

// A pilotStart is one pilot that the launcher has started on a host. The pilot says its number
// when it joins. The site's lock guards the flags.
type pilotStart struct {
	h      *siteHost
	number uint32

	joined   bool
	missed   bool // it counts among those that never came up
	replaced bool // another one was started in its place
}

// newStart numbers a pilot at random: those of an earlier launcher may still be there.
func (h *siteHost) newStart() *pilotStart {
	r, s := h.r, &pilotStart{h: h}
	r.mu.Lock()
	defer r.mu.Unlock()
	for s.number == 0 || r.starts[s.number] != nil {
		s.number = rand.Uint32()
	}
	r.starts[s.number] = s
	return s
}

// join notes that the pilot is up, also if it was given up before. The lock is held.
func (s *pilotStart) join() {
	if s.joined = true; s.missed {
		s.missed = false
		s.h.r.gaveUp--
	}
}

// awaited reports whether the pilot is still to join. The lock is held.
func (s *pilotStart) awaited() bool { return !s.joined && !s.missed && !s.h.r.finishing }

// lateAt returns when the pilot is late, and whether it is still to join. A busy hub admits
// pilots one after the other: none is late while others of the site join.
func (s *pilotStart) lateAt(began time.Time) (time.Time, bool) {
	r := s.h.r
	r.mu.Lock()
	defer r.mu.Unlock()
	late := began.Add(joinPatience + setupPatience(r.site))
	if quiet := r.lastJoin.Add(joinPatience); quiet.After(late) {
		late = quiet
	}
	return late, s.awaited()
}

// watch handles a pilot that ends before it joins, or never joins.
func (s *pilotStart) watch(ctx context.Context, p hostProcess) {
	h, r := s.h, s.h.r
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan int, 1)
	r.wg.Go(func() {
		if status, ok := h.awaitEnd(ctx, p); ok {
			ended <- status.Exit
		}
	})
	for began, wait := time.Now(), joinPatience; ; {
		select {
		case <-ctx.Done():
			return
		case exit := <-ended:
			if _, awaited := s.lateAt(began); awaited {
				s.neverJoined("ended before it joined", h.lastOutput(ctx, p.stderr), exit)
			}
			return
		case <-time.After(wait):
		}
		late, awaited := s.lateAt(began)
		if !awaited {
			return
		}
		if wait = time.Until(late); wait <= 0 {
			output := h.lastOutput(ctx, p.stderr)
			h.endLate(ctx, p)
			s.neverJoined(fmt.Sprintf("was started and did not join within %v", joinPatience+setupPatience(r.site)), output, 0)
			return
		}
		if setupPatience(r.site) > 0 {
			r.noteSlowSetup()
		}
	}
}

// endLate ends a pilot that is late. If it joined beside the next one, the two would offer
// the host's slots twice.
func (h *siteHost) endLate(ctx context.Context, p hostProcess) {
	if p.id == "" || broken(h.Host) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := h.Gat.Cancel(ctx, p.id); err != nil {
		h.r.deps.Log.Info("a late pilot was not ended", "site", h.r.site.Name, "host", h.Hostname, "error", err)
	}
}

// neverJoined gives the pilot up. It replaces one that was killed or stopped for too long.
// It does not replace one that printed an error, since the next would fail too.
func (s *pilotStart) neverJoined(what string, output host.AgentOutput, exit int) {
	h, r := s.h, s.h.r
	what = fmt.Sprintf("a pilot on %s %s", h.Hostname, what)
	err := host.Denied(r.site.Name, h.Hostname, output.Reason, exit)
	again := err == nil && (output.Text == "" || output.Reason.Code == wire.ReasonNotAdmitted)
	if err == nil {
		err = gat.SiteErrorf(r.site.Name, "%s%s", what, format.Because(output.Text))
	}
	failed := false
	r.update(func() {
		if !s.awaited() {
			return
		}
		s.missed, s.replaced = true, again && r.replacePilot(h, what)
		r.gaveUp++
		if failed = !s.replaced; failed {
			r.err = err
		}
	})
	if failed {
		r.showFailure(err)
	}
}
