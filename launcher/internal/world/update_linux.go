package world

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file changes running jobs, and judges the promise [Dropped].

// A drop is the answer that the named site of a session starts no further program.
type drop struct {
	site     string
	session  wire.SessionID
	answered time.Time
}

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

	for _, name := range u.Drop {
		if !slices.Contains(reply.Unaware, name) {
			w.locked(func() { w.history.drops = append(w.history.drops, drop{name, wire.SessionID(run), time.Now()}) })
			w.noteProtected(Dropped)
		}
	}

	w.settle()
	var events []record.RunUpdated
	_, err = w.state().History(run, func(e record.Event) {
		if change, ok := e.Data.(record.RunUpdated); ok {
			events = append(events, change)
		}
	})
	for _, change := range reply.Changes {
		w.Require(slices.Contains(events, change), "the change %+v has no event in the record (%v)", change, err)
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
	case record.ChangePilots:
		i := slices.IndexFunc(l.w.sites, func(s *Site) bool { return s.Name == e.Site })
		l.w.sites[i].queue.pilots = e.Count
	}
}

// checkDropped checks that no program has started at a site after its drop was confirmed.
func (w *World) checkDropped() {
	var late []*attempt
	w.locked(func() {
		for _, a := range w.history.attempts {
			forbids := func(d drop) bool {
				return d.site == a.site().Name && d.session == a.pilot.session && a.started.After(d.answered)
			}
			if slices.ContainsFunc(w.history.drops, forbids) {
				late = append(late, a)
			}
		}
	})
	for _, a := range late {
		w.breach(Dropped, "%s has started at a dropped site", a)
	}
}

// WithUpdates returns the scenario of a sweep whose user also changes -j and the sites, often just before another action.
func (s Scenario) WithUpdates() Scenario {
	g := generator{rand.New(rand.NewPCG(s.Seed, 3))}
	for s.Spare == "" || slices.Contains(s.Sites, s.Spare) {
		s.Spare = pick(g, OneHost, NoHub, ManyHosts, Cluster)
	}

	s.Actions = slices.Clone(s.Actions)
	at := 0
	insert := func(kind EventKind, site SiteKind, isEarly bool) {
		if skipped := g.IntN(len(s.Actions) - at + 1); !isEarly {
			at += skipped
		}
		if at < len(s.Actions) && g.oneIn(2) {
			s.Actions[at].After = 0
		}
		s.Actions = slices.Insert(s.Actions, at, Event{After: g.anyMoment(s.Job.Takes), Kind: kind, Site: site, Which: g.IntN(1000)})
		at++
	}

	present := slices.Clone(s.Sites)
	for range 1 + g.IntN(3) {
		at = 0
		site := pick(g, present...)
		kind := pick(g, LimitChanged, SiteAdded, SiteDropped, PilotsChanged)
		if kind == PilotsChanged && !site.hasQueue() {
			kind = LimitChanged
		}
		isEarly := kind == SiteDropped && !g.oneIn(4) // many runs have ended before their last actions
		if kind == SiteDropped && len(s.Sites) == 1 { // a run keeps its last site
			insert(SiteAdded, s.Spare, isEarly)
		}
		if kind == SiteAdded {
			site = s.Spare
			present = append(present, site)
		}
		insert(kind, site, isEarly)
	}
	return s
}

// updateOf returns the request of an event that [Scenario.WithUpdates] has added.
func (u *user) updateOf(e Event) control.Update {
	switch e.Kind {
	case SiteAdded:
		return control.Update{Add: u.sites[e.Site].Entry()}
	case SiteDropped:
		return control.Update{Drop: []string{string(e.Site)}}
	case PilotsChanged:
		return control.Update{Pilots: map[string]int{string(e.Site): 1 + e.Which%3}}
	}
	return control.Update{Jobs: new(e.Which % 4)}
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
