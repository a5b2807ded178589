package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Times of emptying a queue.
const (
	emptyLook   = 500 * time.Millisecond // before the second look; it doubles
	emptyLookTo = 4 * time.Second
)

// drain ends the site's pilots, those that wait in the queue too, and waits until the
// queue holds nothing of ours.
func (b *queueSite) drain(ctx context.Context) error {
	r := b.r
	var waiting []gat.JobID
	deployed, left := false, make(chan struct{})
	b.call(func(l *queueLoop) { waiting, deployed, l.left = l.queue.Idle(), l.phase != preparing, left })
	if !deployed {
		return nil
	}
	cancelled := make(chan error, 1)
	go func() {
		var err error
		if len(waiting) > 0 {
			err = r.gat.Cancel(ctx, waiting...)
		}
		cancelled <- err
	}()
	// Pilots that are up leave by themselves, and take what they made with them.
	r.s.Agent.Call(ctx, func(now time.Duration, n *core.Node) { n.Retire(now, r.site.Name, "the run is over") })
	select {
	case <-left:
	case <-time.After(leavePatience):
	case <-ctx.Done():
	}
	var hours float64
	b.call(func(l *queueLoop) { hours = l.queue.Spent(time.Now()).Hours() })
	r.change(func(c *runs.SiteChanged) { c.Queued, c.Held, c.CoreHours = 0, 0, rounded3(hours) })
	if err := <-cancelled; err != nil {
		return err
	}
	open := r.openJobs()
	if len(open) == 0 {
		return nil
	}
	var up, idle []gat.JobID
	b.call(func(l *queueLoop) { up, idle = l.queue.Unfinished(), l.queue.Idle() })
	up = slices.DeleteFunc(up, func(id gat.JobID) bool { return slices.Contains(idle, id) })
	if err := EmptyQueue(ctx, r.gat, r.s.Polls, open, func(id gat.JobID) bool { return !slices.Contains(up, id) }); err != nil {
		return err
	}
	for _, m := range open {
		if err := r.s.Run.Ledger.Remove(m.Seq, "not in the queue any more"); err != nil {
			return err
		}
	}
	return nil
}

// openJobs returns the ledger's entries for jobs that may be in the site's queue.
func (r *Site) openJobs() (open []runs.Made) {
	for _, m := range r.s.Run.Ledger.Open() {
		if m.Site == r.site.Name && m.Kind == runs.KindJob {
			open = append(open, m)
		}
	}
	return open
}

// EmptyQueue cancels the jobs of the ledger's entries until the queue holds none of them.
// Going, if not nil, names jobs that are about to end by themselves; the first round spares
// them.
func EmptyQueue(ctx context.Context, site *gat.Site, polls *runs.PollStore, made []runs.Made, going func(gat.JobID) bool) error {
	var ids []gat.JobID
	var names []string
	for _, m := range made {
		if m.Kind != runs.KindJob {
			continue
		}
		for _, id := range m.What.Jobs {
			ids = append(ids, gat.JobID(id))
		}
		if m.What.Name != "" && !slices.Contains(names, m.What.Name) {
			names = append(names, m.What.Name)
		}
	}
	if len(ids) == 0 && len(names) == 0 {
		return nil
	}
	for wait := emptyLook; ; wait = min(2*wait, emptyLookTo) {
		polls.Refresh()
		live, err := inQueue(ctx, site, ids, names)
		if err == nil && len(live) == 0 {
			return nil
		}
		var left []gat.JobID
		for _, st := range live {
			if going == nil || !going(st.ID) {
				left = append(left, st.ID)
			}
		}
		going = nil
		if err == nil && len(left) > 0 {
			err = site.Cancel(ctx, left...)
		}
		select {
		case <-time.After(wait):
			continue
		case <-ctx.Done():
		}
		if err != nil {
			return err
		}
		return fmt.Errorf("site %s: %s still in the queue", site.Name(), jobNames(live))
	}
}

// inQueue returns those of the jobs that the queue has, and those that have one of the
// names: of these the answer to a submission may have been lost.
func inQueue(ctx context.Context, site *gat.Site, ids []gat.JobID, names []string) ([]gat.JobStatus, error) {
	var live []gat.JobStatus
	if len(ids) > 0 {
		list, err := site.Status(ctx, ids...)
		if err != nil {
			return nil, err
		}
		live = slices.DeleteFunc(list, func(st gat.JobStatus) bool { return st.State == gat.Unknown || st.State.Final() })
	}
	for _, name := range names {
		found, err := site.Find(ctx, name, time.Time{})
		if errors.Is(err, gat.ErrCannot) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, st := range found {
			if !slices.ContainsFunc(live, func(l gat.JobStatus) bool { return l.ID == st.ID }) {
				live = append(live, st)
			}
		}
	}
	return live, nil
}

// jobNames names a few jobs, for people.
func jobNames(list []gat.JobStatus) string {
	var names []string
	for _, st := range list[:min(len(list), 3)] {
		names = append(names, fmt.Sprintf("%s (%s)", st.ID, st.State))
	}
	text := words.Plural(len(list), "job") + " " + strings.Join(names, ", ")
	if n := len(list) - len(names); n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	return text
}
