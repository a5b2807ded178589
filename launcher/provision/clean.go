package provision

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Bounds on the end of a site's part in a session.
const (
	cleanLongest  = 10 * time.Minute // for the clean-up of a site that makes progress
	emptyTimeout  = 10 * time.Second // for our jobs to leave a queue
	cleanSilence  = 10 * time.Second // without an answer, until the clean-up is given up
	workSilence   = 20 * time.Second // the same, once a script has begun
	leastSilence  = 3 * time.Second  // the same, where the site was silent before
	leavePatience = 3 * time.Second  // for agents to leave by themselves
)

// finish ends the site's agents and removes everything that the session made there.
func (r *Site) finish(ctx context.Context, failed bool) {
	r.mu.Lock()
	r.finishing = true
	hosts := r.hosts
	silence := cleanSilence
	if !r.answered { // the wait for its first answer counts
		silence = max(leastSilence, silence-time.Since(r.asked))
	}
	r.mu.Unlock()
	if s, ok := r.driver.(*cloudSite); ok {
		s.finish(ctx)
		return
	}
	if len(hosts) == 0 && len(r.openJobs()) == 0 {
		return
	}
	if r.Failure() != nil || failed {
		r.logs.fetch(ctx)
	}
	r.state(record.SiteCleaning)
	// A scheduler that does not answer must not use up the time for removing files.
	limit := emptyTimeout
	if !r.traits.Shell {
		limit = emptyNoShell
	}
	draining, cancel := context.WithTimeout(ctx, limit)
	emptied := r.driver.drain(draining)
	cancel()
	if emptied != nil {
		silence = min(silence, cleanSilence/2) // it may be the head node that is silent
	}
	// Only silence ends the clean-up early: removing many files takes long on a busy host.
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), cleanLongest)
	defer done()
	// The hosts behind go first: the hub may be the only way there.
	errs := []error{emptied}
	var left []string
	for _, behind := range []bool{true, false} {
		ctx, p := host.WithPatience(ctx, silence, workSilence)
		if !behind {
			r.deps.Node.Call(ctx, func(now time.Duration, n *core.Node) {
				n.Retire(now, r.site.Name, wire.Reason{Code: wire.ReasonRunOver})
			})
		}
		l, err := r.cleanHosts(ctx, p, behind)
		if p.End() {
			silence = leastSilence
		}
		left = append(left, l...)
		errs = append(errs, err)
	}
	r.deps.Events.Emit(r.Transferred())
	told, err := r.recordRemains()
	left, errs = append(left, told...), append(errs, err)
	for _, text := range left {
		errs = append(errs, errors.New("left behind: "+text))
	}
	err = errors.Join(errs...)
	r.mu.Lock()
	r.unclean = err
	r.mu.Unlock()
	if err == nil {
		r.state(record.SiteClean)
		return
	}
	r.change(func(c *record.SiteChanged) {
		c.State, c.Leftovers, c.Error = record.SiteUnclean, max(1, len(left)), format.Shortened(format.OneLine(err), maxReason)
	})
	if len(left) > 0 && errors.Join(errs[:len(errs)-len(left)]...) == nil {
		r.warn(fmt.Sprintf("what is named there stays until somebody removes it who may; then \"zorilla gc %s\" looks again", r.cfg.Session))
		return
	}
	r.warn(fmt.Sprintf("what may be left there ends by itself within %s, its lease; \"zorilla gc %s\" removes it sooner",
		format.FormatDuration(r.lease()), r.cfg.Session))
}

// NoteRemains takes what a pilot could not remove. On a cluster's node nobody looks after it; at
// other sites the host is looked at when the run ends.
func (r *Site) NoteRemains(e core.Remains) {
	if _, cleaned := r.driver.hostOf(e.Peer); !cleaned {
		r.mu.Lock()
		if len(r.remains) < maxRemains {
			r.remains = append(r.remains, e)
		}
		r.mu.Unlock()
	}
}

// maxRemains bounds how many reports of directories that pilots could not remove are kept for a site.
const maxRemains = 1000

// recordRemains writes down what pilots could not remove, and returns it for people.
func (r *Site) recordRemains() (left []string, err error) {
	r.mu.Lock()
	remains := slices.Clone(r.remains)
	r.mu.Unlock()
	for _, m := range remains {
		left = append(left, m.Peer.Name+": "+m.What)
		seq, e := r.Record(record.KindDir, m.Peer.Name, record.What{Path: m.Dir})
		if e == nil {
			e = r.deps.Run.Ledger.Confirm(seq, nil)
		}
		err = errors.Join(err, e)
	}
	return left, err
}

// heard notes that a host of the site has answered.
func (r *Site) heard() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answered = true
}

// cleanHosts cleans the hosts behind the site's own, or that one, at once.
func (r *Site) cleanHosts(ctx context.Context, p *host.Patience, behind bool) (left []string, err error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for _, h := range r.hosts {
		if (h.Behind != "") != behind {
			continue
		}
		wg.Go(func() {
			l, err := h.finish(ctx)
			if err == nil {
				p.Answered()
			}
			mu.Lock()
			defer mu.Unlock()
			left = append(left, l...)
			errs = append(errs, err)
		})
	}
	wg.Wait()
	return left, errors.Join(errs...)
}

// close ends the logins, and waits for what watched over the site's agents.
func (r *Site) close() {
	for _, h := range r.hosts {
		if h.Gat != r.gat {
			h.Gat.Close()
		}
	}
	r.gat.Close()
	r.wg.Wait()
}

// finish cleans one host and writes down what is gone.
func (h *siteHost) finish(ctx context.Context) (left []string, err error) {
	r := h.r
	clean, err := h.upkeep.halt(ctx, h)
	if err != nil {
		return nil, err
	}
	if !clean {
		if left, err = h.Clean(ctx, r.cfg.Session, "", leavePatience); err != nil || len(left) > 0 {
			return left, err
		}
	}
	if h.store != nil {
		if left, err = h.store.Clean(ctx, r.cfg.Session, "", 0); err != nil || len(left) > 0 {
			return left, err
		}
	}
	for _, m := range r.deps.Run.Ledger.Open() {
		if m.Site == r.site.Name && m.Host == h.Behind && m.Leftover() && m.Kind != record.KindJob && m.Kind != record.KindResults {
			if err := r.deps.Run.Ledger.Remove(m.Seq, "clean at the end"); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// leftByItself waits until the agents on this machine have left and removed their directory,
// which is quicker than the clean-up script. Each agent makes a file there when it starts;
// without any such file the wait is short.
func (h *siteHost) leftByItself(ctx context.Context) bool {
	dir := h.SessionDir(h.r.cfg.Session)
	ctx, cancel := context.WithTimeout(ctx, leavePatience)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	began := time.Now()
	for {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) && !h.anyRuns(ctx) {
			return true
		}
		if time.Since(began) > leavePatience/6 {
			if signs, _ := filepath.Glob(filepath.Join(dir, "agent-*")); len(signs) == 0 {
				return false
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
}

// anyRuns reports whether something that was started on the host still runs:
// an agent lives for a moment after its directory is gone.
func (h *siteHost) anyRuns(ctx context.Context) bool {
	ids := h.submitted()
	if len(ids) == 0 {
		return false
	}
	list, err := h.Gat.Status(ctx, ids...)
	return err != nil || slices.ContainsFunc(list, func(s gat.JobStatus) bool { return s.State == gat.Queued || s.State == gat.Running })
}

// submitted lists what was started on the host, as the ledger has it.
func (h *siteHost) submitted() (ids []gat.JobID) {
	for _, m := range h.r.deps.Run.Ledger.Open() {
		if m.Site == h.r.site.Name && m.Host == h.Behind && m.What.Job != "" {
			ids = append(ids, gat.JobID(m.What.Job))
		}
	}
	return ids
}
