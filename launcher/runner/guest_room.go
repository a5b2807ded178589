package runner

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// mayGetGuests reports whether guests can join a session with the given sites, and run the job.
func (j *jobRun) mayGetGuests(requests []sites.PilotRequest) bool {
	return j.job.Guests && provision.HasPublicHub(j.cfg.Listen, requests)
}

// checkCapacity returns an error if it is certain that the job cannot start in a session with the given sites.
func (j *jobRun) checkCapacity(requests []sites.PilotRequest) error {
	if j.mayGetGuests(requests) {
		return nil
	}
	allowed := slices.DeleteFunc(slices.Clone(requests), func(r sites.PilotRequest) bool { return !j.job.AllowsSite(r.Site.Name) })
	return sites.CapacityOf(j.job.Needs(), allowed).Err()
}

// announceGuests tells the user how to get guests for the job, unless the session has had an invitation.
func (j *jobRun) announceGuests() {
	switch {
	case !j.job.Guests:
	case !j.mayGetGuests(j.session.Requests()):
		j.events.Emit(record.Warned{Text: noPublicHub()})
	case len(j.session.Guests.List().Invitations) == 0:
		j.events.Emit(record.Noted{Text: hint.Add("no guest is invited yet", j.inviteHint())})
	}
}

// noPublicHub returns the warning for a job with --guests in a session that no guest can join.
func noPublicHub() string {
	return hint.Add("no guest can join, because the session has no public hub",
		"start it with --listen HOST:PORT, or with --set SITE.public=HOST:PORT")
}

func (j *jobRun) inviteHint() string {
	return "to add a machine, run zorilla invite " + j.sessionID + " in another terminal"
}

// reportWaitForGuests emits a warning when the job begins to wait for guests.
func (j *jobRun) reportWaitForGuests() {
	why := j.demand.AwaitsGuests()
	if why != nil && !j.stalled {
		j.events.Emit(record.Warned{Text: hint.Add("waiting for guests: "+why.Error(), j.inviteHint()), Code: record.WarnAwaitsGuests})
	}
	j.stalled = why != nil
}
