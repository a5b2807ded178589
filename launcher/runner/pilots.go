package runner

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// pilotNotices tells the user how pilots treat a job, and what the job's primary decides about them. Only the event loop
// of the launcher's node uses it.
type pilotNotices struct {
	run       string // the name by which the user can cancel the job; empty for an unlisted job
	needs     wire.Requirements
	dedicated bool                           // the session has only this job
	lease     time.Duration                  // how long the primary waits for an unreachable site
	exclude   func(p wire.Peer, text string) // see [session.Demand.Exclude]
	emit      func(record.EventData)

	sandboxes   format.Once // the kinds of sandboxes that have been reported, by site
	lowPriority format.Once // the sites for which the user was notified that workers run at the lowest priority
}

// excluded records and reports a pilot that gets no more workers of the job, because they fail to start there.
func (p *pilotNotices) excluded(e core.PilotExcluded) {
	// The warning and the job's error have the same text, so that the user sees it only once.
	text := fmt.Sprintf("%s gets no more workers: %s", e.Peer.Name, format.Reason(e.Reason))
	p.exclude(e.Peer, text)
	p.emit(record.Warned{Site: e.Peer.Site, Text: text, Code: record.WarnPilotExcluded})
}

// sandboxed emits an event for the first pilot of a site with each kind of sandbox.
func (p *pilotNotices) sandboxed(e core.PilotSandboxed) {
	if p.sandboxes.First(fmt.Sprint(e.Peer.Site, e.Sandbox)) {
		p.emit(record.Sandboxed{Site: e.Peer.Site, Host: e.Peer.Name, Level: e.Sandbox.Level, Gaps: e.Sandbox.Gaps})
	}
}

// borrowed emits a note, once for each site, when a busy host runs workers at the lowest priority.
func (p *pilotNotices) borrowed(pilot wire.Peer) {
	per, _ := flood.PerWorker(&pilot.Offer, &p.needs)
	busyAtStart := int(pilot.Offer.Slots-pilot.Offer.Busy) < per
	reportedAtJoin := busyAtStart && p.needs.Gang == 0 && p.dedicated
	if reportedAtJoin || !p.lowPriority.First(pilot.Site) {
		return
	}

	subject := "one worker runs"
	if p.needs.Gang > 0 {
		subject = fmt.Sprintf("the job needs %d workers at once, so its workers run", p.needs.Gang)
	}
	text := fmt.Sprintf("too few cores are free on %s: %s there at the lowest priority", pilot.Name, subject)
	p.emit(record.Noted{Site: pilot.Site, Text: hint.Add(text, provision.UseAllHint(pilot.Site))})
}

// released warns that workers which must start together released their slots, because the rest of them
// got no slots in time.
func (p *pilotNotices) released(e core.GangDispersed) {
	p.emit(record.Warned{Text: fmt.Sprintf("%d of %d workers held slots for %v (--gang-wait) while the others got none, so the slots are released for %v",
		e.Held, e.Held+e.Missing, e.Waited.Round(time.Second), e.Pause.Round(time.Second))})
}

// awaited warns that the primary starts no workers, because it waits for an unreachable site.
func (p *pilotNotices) awaited() {
	p.emit(record.Warned{Text: fmt.Sprintf("a site that cannot be reached may be running the job, so no workers start elsewhere until it answers, for at most %s",
		format.FormatDuration(p.lease))})
}

// lingering tells the user that a job which is being stopped waits for some workers to exit, or for silent pilots.
func (p *pilotNotices) lingering(e core.WorkersLinger) {
	text := fmt.Sprintf("waiting for %d %s to exit; SIGKILL follows %v after SIGTERM", e.Count, format.Plural(e.Count, "worker"), wire.GracePeriod)
	if len(e.Silent) > 0 {
		var hosts []string
		for _, pilot := range e.Silent {
			hosts = append(hosts, cmp.Or(pilot.Name, "an unknown host"))
		}
		slices.Sort(hosts)
		text = fmt.Sprintf("waiting up to %s for an answer from %s", format.FormatDuration(job.StopTimeout), shortlist.Of(slices.Compact(hosts), 5))
	}

	if p.run != "" {
		text = hint.Add(text, "to kill now and discard the files of unfinished work, run zorilla cancel --now "+p.run)
	}
	p.emit(record.Noted{Text: text})
}
