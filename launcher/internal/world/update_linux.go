package world

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// This file changes running jobs.

// Update runs "zorilla update RUN" for a run that has a launcher.
func (l *Launch) Update(u control.Update) (control.UpdateReply, error) {
	w := l.w
	w.Logf("$ zorilla update RUN")
	client, err := control.OpenRun(w.state(), l.ID())
	if err != nil {
		return control.UpdateReply{}, err
	}

	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	reply, err := client.On(l.Launcher()).Update(ctx, u, control.Follower{})
	w.Logf("zorilla: %+v, %v", reply, err)
	if err != nil {
		return reply, err
	}

	w.settle()
	events := Events[record.RunUpdated](l)
	for _, change := range reply.Changes {
		w.Require(slices.Contains(events, change), "the change %+v has no event", change)
	}
	return reply, nil
}

// noteUpdated records a change of the job. The caller holds w.mu.
func (l *Launch) noteUpdated(e record.RunUpdated) {
	if e.Change == record.ChangeJobs {
		l.atOnce = e.Count
	}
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
