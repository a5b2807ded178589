package world

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file changes running jobs.

// Spare leaves the site out of the commands that start a run or a session, so that it can be added later.
func (s *Site) Spare() *Site {
	s.w.update(func() { s.isSpare = true })
	return s
}

// firstSites returns the arguments of --site with which runs start. They are nil if all sites are used. The caller holds w.mu.
func (w *World) firstSites() (names []string) {
	for _, s := range w.sites {
		if !s.isSpare {
			names = append(names, s.Name)
		}
	}
	if len(names) == len(w.sites) {
		return nil
	}
	return names
}

// Entry returns the site as "zorilla update --add-site" reads it.
func (s *Site) Entry() []*sites.Site {
	m := s.w.machinesFor(0)
	m.Sites = []string{s.Name}
	launcher := s.w.newLauncher()
	launcher.w = s.w
	list, err := frontend.ChooseSites(launcher.config(m))
	check(err)
	return list
}

// Update runs "zorilla update RUN" for a run that has a launcher. If the job is in a session, RUN is that session
// for a change of the sites.
func (l *Launch) Update(u control.Update) (control.UpdateReply, error) {
	return l.UpdateFollowed(u, control.Follower{})
}

// UpdateFollowed is like Update, with a user who sees the logins to added sites and answers their questions.
func (l *Launch) UpdateFollowed(u control.Update, user control.Follower) (control.UpdateReply, error) {
	w := l.w
	w.Logf("$ zorilla update RUN")
	run := l.ID()
	if u.ChangesSites() && run != "" {
		run = l.record().Owner()
	}
	client, err := control.OpenRun(w.state(), run)
	if err != nil {
		return control.UpdateReply{}, err
	}

	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	reply, err := client.On(l.Launcher()).Update(ctx, u, user)
	w.Logf("zorilla: %+v, %v", reply, err)
	if err != nil {
		return reply, err
	}

	w.settle()
	if l.Ended() { // the session reports its changes only to running jobs
		return reply, nil
	}
	events := Events[record.RunUpdated](l)
	for _, change := range reply.Changes {
		w.Require(slices.Contains(events, change), "the change %+v has no event", change)
	}
	return reply, nil
}

// noteUpdated records a change of the job. The caller holds w.mu.
func (l *Launch) noteUpdated(e record.RunUpdated) {
	switch e.Change {
	case record.ChangeJobs:
		l.atOnce = e.Count
	case record.ChangeDropSite:
		l.dropped = append(l.dropped, e.Site)
	}
}

// Leftovers describes the files, processes, batch jobs and instances that the job's session has at a site.
func (l *Launch) Leftovers(s *Site) []string {
	return s.leftovers(wire.SessionID(l.record().Owner()), nil)
}

// StartsSince returns how many of the job's programs have started at a site, after the given time of the scenario.
func (l *Launch) StartsSince(s *Site, after time.Duration) (n int) {
	l.w.locked(func() {
		isOther := func(a *attempt) bool { return a.site() != s || a.started.Sub(l.w.began) <= after }
		n = len(slices.DeleteFunc(l.attempts(), isOther))
	})
	return n
}

// MostAtOnce returns the largest number of the job's programs that have run at once, among those that have started after
// the given time of the scenario.
func (l *Launch) MostAtOnce(after time.Duration) (most int) {
	l.w.locked(func() {
		list := slices.DeleteFunc(l.attempts(), func(a *attempt) bool { return a.started.Sub(l.w.began) <= after })
		for _, a := range list {
			most = max(most, len(runningAt(list, a.started)))
		}
	})
	return most
}

// runningAt returns the attempts that were running at a time.
func runningAt(list []*attempt, t time.Time) []*attempt {
	return slices.DeleteFunc(slices.Clone(list), func(a *attempt) bool {
		hadEnded := !a.ended.IsZero() && !a.ended.After(t)
		return a.started.After(t) || hadEnded
	})
}
