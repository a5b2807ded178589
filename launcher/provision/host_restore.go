package provision

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// losses counts how often hubs and the session's files had to be replaced on a host.
type losses struct {
	hubs     int
	hubDelay time.Duration // the delay before the next hub is replaced
	files    int           // how often the session's directory and the pilot binary had to be installed again
	since    time.Time     // when counting began, by the wall clock
}

// recentLosses returns the host's counts of replaced hubs and files. If the session's pilots wait
// for more work, it first resets old counts, because such a session loses its hubs and pilots whenever
// this machine is suspended. The caller holds the site's mutex.
func (h *siteHost) recentLosses() *losses {
	s := h.site
	if s.waitsForWork() && time.Since(h.losses.since) > s.cfg.agentLeaseAt(s.config) {
		h.losses = losses{since: time.Now().Round(0)}
	}
	return &h.losses
}

// restartAgent calls start to replace a hub or pilot. Another hub or pilot that is exiting may remove the
// session's directory meanwhile. In that case restartAgent prepares the host and tries again.
func (h *siteHost) restartAgent(ctx context.Context, start func() error) error {
	for tries := 0; ; tries++ {
		err := h.maintainer.restore(ctx, h)
		if err == nil {
			err = start()
		}
		isOver := ctx.Err() != nil || h.site.ending()
		if err == nil || isOver || tries == maxRestarts {
			return err
		}
		if equipped, checkErr := h.maintainer.equipped(ctx, h); equipped || checkErr != nil {
			return err
		}
	}
}

// remoteMaintainer is the [maintainer] of a host that is reached over a login.
type remoteMaintainer struct{}

func (remoteMaintainer) start(ctx context.Context, h *siteHost, spec gat.JobSpec, output string, args ...string) ([]gat.JobID, error) {
	spec.Argv = h.Pilot().Argv(output, args...)
	return h.Gat.Submit(ctx, spec)
}

func (remoteMaintainer) output(ctx context.Context, h *siteHost, name string) ([]byte, error) {
	return h.ReadFile(ctx, h.Pilot().Dir, name, maxOutput)
}

func (remoteMaintainer) equipped(ctx context.Context, h *siteHost) (bool, error) {
	return h.Equipped(ctx)
}

// remove first ends the site's setup commands, which may still run.
func (remoteMaintainer) remove(ctx context.Context, h *siteHost) (host.Cleaned, error) {
	if ids := h.processes(); len(h.site.config.Setup) > 0 && len(ids) > 0 {
		if err := h.Gat.Cancel(ctx, ids...); err != nil {
			return host.Cleaned{}, err
		}
	}
	return headMaintainer{}.remove(ctx, h)
}

func (remoteMaintainer) results(ctx context.Context, h *siteHost, dir host.Dir) (exists, attachable bool) {
	exists, attachable, err := h.Results(ctx, dir)
	return exists, attachable || err != nil
}

// restore installs the session's files on a host again if they are gone, as after a reboot. It fails if
// they disappear again after a pilot has joined, because scratch space that is emptied repeatedly is
// useless. Before a pilot has joined it allows a few retries, since hubs and pilots that fail to start
// remove the files themselves.
func (m remoteMaintainer) restore(ctx context.Context, h *siteHost) error {
	s := h.site
	ctx, done, err := s.beginCreation(ctx)
	if err != nil {
		return err
	}
	defer done()

	if err := h.restoring.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.restoring.Release(1)

	if err := h.restoreShared(ctx); err != nil {
		return err
	}

	var equipped bool
	err = s.login.retry(ctx, h.Host, "checking the run's files on "+h.Hostname, func() (err error) {
		equipped, err = m.equipped(ctx, h)
		return err
	})
	if err != nil || equipped {
		return err
	}
	s.mu.Lock()
	losses := h.recentLosses()
	joined := s.joined
	before := losses.files
	expired := h.filesExpired
	if !expired {
		losses.files++
	}
	s.mu.Unlock()
	if expired {
		return h.reinstall(ctx)
	}

	// Without a hub, the last pilot removes the directory. An idle one may do so at any time, and a launcher that sleeps misses
	// its goodbye. See TestPilotsWithoutHubEndTwice.
	hasSlept := h.sinceRestore != nil && h.sinceRestore.Slept() > 0
	expected := s.config.NoHub && (s.waitsForWork() || hasSlept)
	failsAgain := before > maxRestarts || (before > 0 && joined > h.joinedAtRestore)
	if !expected && failsAgain {
		err := gat.SiteErrorf(h.Name, "the run's files in %s on %s have disappeared again", h.Dir().Base, h.Hostname)
		return hint.Errorf(err, "add --set %s.scratch=DIR with a directory that is not emptied automatically", s.Name())
	}
	h.joinedAtRestore = joined
	h.sinceRestore = s.owner.sleeps.Watch()
	if !s.waitsForWork() { // do not warn if idle pilots exit and restart: the last one to exit normally removes the directory
		text := fmt.Sprintf("the run's files on %s have disappeared, possibly after a reboot; uploading them again", h.Hostname)
		s.status.warnWithCode(record.WarnHostReinstalled, text)
	}
	return h.reinstall(ctx)
}

// reinstall creates the session's directory and uploads the pilot binary again. It probes with a copy of the
// [host.Host], because other goroutines read the original's probe results.
func (h *siteHost) reinstall(ctx context.Context) error {
	s := h.site
	pilot := h.Pilot()
	hasPilot, err := h.HasPilot(ctx)
	if err != nil {
		return err
	}

	heldResults := h.shared == nil || h.shared.Host == h.Host
	if heldResults || (h.shared.startsPilots && !hasPilot) {
		h.suspectLosses(ctx, wire.ReasonDirectoryGone)
	}

	fresh := &host.Host{Name: h.Name, Behind: h.Behind, Gat: h.Gat}
	if err := s.installer.Probe(ctx, fresh, h.Scratch); err != nil {
		return err
	}
	h.moveTo(h.Host, fresh.Dir())
	if hasPilot {
		return nil
	}

	owner := h.Host
	startsFromShared := h.shared != nil && h.shared.startsPilots
	if startsFromShared && h.shared.Host != h.Host {
		owner = h.shared.Host
		if fresh, err = h.probeShared(ctx, owner.Scratch, true); err != nil {
			return err
		}
	}

	err = s.installer.Upload(ctx, fresh, pilot.IsCached())
	h.moveTo(owner, fresh.Dir()) // also after an error, so that the cleanup finds the directory
	if err != nil {
		return err
	}
	h.SetPilot(fresh.Pilot())
	if h.shared != nil && (startsFromShared || h.shared.Host == h.Host) {
		h.sharedReplaced()
	}
	return nil
}

// suspectLosses calls [core.Node.SuspectLosses] if the host has the site's hub.
func (h *siteHost) suspectLosses(ctx context.Context, why wire.ReasonCode) {
	if !h.startedHub.Load() {
		return
	}
	s := h.site
	_ = s.deps.Node.Call(ctx, func(now mono.Instant, n *core.Node) { // it fails only if the run is ending
		n.SuspectLosses(now, s.Name(), wire.Reason{Code: why, Name: h.Hostname})
	})
}

// moveTo makes dir the session's directory of owner, which is h.Host or that of h.shared. It warns if the path has changed.
func (h *siteHost) moveTo(owner *host.Host, dir host.Dir) {
	old := owner.Dir()
	owner.SetDir(dir)
	if dir != old {
		text := fmt.Sprintf("%s on %s is gone or is no longer private; continuing in %s", old.Path(), h.Hostname, dir.Path())
		h.site.status.warnWithCode(record.WarnHostReinstalled, text)
	}
}
