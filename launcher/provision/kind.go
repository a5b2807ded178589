package provision

import (
	"cmp"
	"runtime"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// A kind makes all decisions that differ between kinds of sites. It has no state and does no
// remote work, so a plan uses the same kind as a run. To add a kind of site, implement this
// interface in a new file and add a case to [kindOf].
type kind interface {
	// traits returns the properties that the rest of the launcher depends on.
	traits(site *sites.Site) Traits

	// size fills in the number and size of pilots where the site's configuration does not set them.
	size(r *sites.PilotRequest, job sizing)

	// configure adds the settings for this kind of site to the startup settings of a hub or pilot.
	configure(rec *boot.Record, cfg *Config, site *sites.Site)

	// describe adds to a plan what the kind's driver would do.
	describe(p *sitePlanner) error

	// newDriver returns the driver for a site of a running session.
	newDriver(s *Site) driver
}

// kindOf returns the kind of a site, based on the capabilities that its backend declares.
func kindOf(site *sites.Site) kind {
	switch declared := site.Kind; {
	case declared.Here && declared.Queue == "":
		return localKind{}
	case declared.MakesHosts:
		return cloudKind{}
	case declared.Containers:
		return containerKind{}
	case declared.Queue != "" && (declared.NoShell || site.UsesPublicHub):
		return hublessKind{}
	case declared.Queue != "":
		return queueKind{}
	}
	return hostsKind{}
}

// Traits are the properties of a site that code outside this package may depend on. They are
// known without a login.
type Traits struct {
	// Remote is set if pilots may run on another machine, so that files must be sent to them.
	Remote bool

	// Paid is set if the site's hosts are rented from a provider.
	Paid bool

	// Shell is set if the launcher can run commands at the site.
	Shell bool

	// Scheduler names the scheduler that starts the pilots, if one is known.
	Scheduler string

	// MayQueue is set if pilots wait in a scheduler's queue, or if the first login may still find a
	// scheduler. The job's needs then determine the number of pilots and their wall time.
	MayQueue bool

	// Hub is set if the site has a hub of its own, through which its pilots reach each other.
	Hub bool

	// HubFromStart is set if the site's hub starts with the session, so that it can serve input files.
	HubFromStart bool

	// LoginRunsPilots is set if pilots run on the host that the launcher logs in to.
	LoginRunsPilots bool

	// Managed is set if nodes at the site can be a job's primary, so that the job continues there without
	// the launcher.
	Managed bool

	// Deferred is set if the launcher does not contact the site until a job has too few workers.
	Deferred bool

	// NeedsPublicHub is set if the site's pilots can join only at a public hub: the launcher, or the hub
	// of another site.
	NeedsPublicHub bool

	// OnlySubmits is set if the launcher stores no files and starts no processes at the site, except for
	// batch jobs.
	OnlySubmits bool

	// pollEvery is the interval between queries for the states of jobs. pollGrace is the number of
	// consecutive answers that must omit a job before it counts as lost. Zero selects the backend's
	// default.
	pollEvery time.Duration
	pollGrace int
}

// TraitsOf returns the properties of a site.
func TraitsOf(site *sites.Site) Traits { return kindOf(site).traits(site) }

// IsRemote reports whether a site's pilots may run on another machine. It can be passed to functions such
// as [slices.ContainsFunc].
func IsRemote(site *sites.Site) bool { return TraitsOf(site).Remote }

// polling returns the interval between queries for job states, and the number of consecutive answers
// that must omit a job before it counts as lost. A non-zero override replaces the interval, but only
// at a site that may have a scheduler.
func (t Traits) polling(override time.Duration) (every time.Duration, grace int) {
	if t.MayQueue {
		return cmp.Or(override, t.pollEvery), 0
	}
	return t.pollEvery, t.pollGrace
}

// MaxElasticCores limits the cores that are requested at one site for a job that can run with fewer,
// unless the site's configuration asks for more.
const MaxElasticCores = 64

// sizing is the input for choosing the number and size of pilots.
type sizing struct {
	sites.Needs
	pilotShape
	node        nodeSize         // the result of [bestNode], which is known only after the login
	queues      []gat.QueueState // the queues whose size limits the number of pilots; nil means no limit
	hasUnpaid   bool             // the session has a site that costs nothing
	sharedCores int              // the cores of this machine if [sites.SharesCores], and otherwise 0
}

// A pilotShape adjusts the size of pilots at a site that does not set it. The zero value gives pilots as many workers as
// a node usually has room for.
type pilotShape struct {
	mostWorkers  int // a pilot asks for room for at most this many workers; 0 means no limit
	grantedCores int // a pilot gets this many cores even if it asks for fewer; 0 if it gets what it asks for
}

// Requests returns the pilots to request at each site for a job.
func Requests(list []*sites.Site, needs sites.Needs) []sites.PilotRequest {
	job := sizing{
		Needs:     needs,
		hasUnpaid: slices.ContainsFunc(list, func(s *sites.Site) bool { return !TraitsOf(s).Paid }),
	}
	if sites.SharesCores(list) {
		job.sharedCores = runtime.NumCPU()
	}

	requests := make([]sites.PilotRequest, len(list))
	for i, site := range list {
		job.pilotShape = pilotShape{}
		if prefersOneWorker(site, needs) {
			job.mostWorkers = 1
		}
		requests[i] = sizePilots(site, job)
	}
	return requests
}

// sizePilots returns the number and size of the pilots at a site. It is a pure function.
func sizePilots(site *sites.Site, job sizing) sites.PilotRequest {
	r := site.Request()
	r.GPUModel = job.GPUModel
	if script := job.Script; script != nil {
		r.FromScript = true
		// Double the script's warning time, because a worker gets only half of StopBefore.
		r.StopBefore = cmp.Or(r.StopBefore, 2*max(0, script.Warning.Before))
	}
	kindOf(site).size(&r, job)
	if slices.Contains(job.HubOnly, site.Name) {
		r.HubOnly = true
		r.Note = ""
	}
	return r
}

// SizeNotes returns the notes that explain the result of [Requests] to the user.
func SizeNotes(list []*sites.Site, needs sites.Needs) []record.Noted {
	var notes []record.Noted
	hasScheduler := slices.ContainsFunc(list, func(s *sites.Site) bool { return TraitsOf(s).MayQueue })
	if needs.Script != nil && !hasScheduler {
		if text := namesText(needs.Script.Names, nil); text != "" {
			notes = append(notes, record.Noted{Text: text})
		}
	}

	for _, r := range Requests(list, needs) {
		if r.Note != "" && !r.Scheduled { // see [queueLoop.fit]
			notes = append(notes, record.Noted{Site: r.Site.Name, Text: r.Note})
		}
	}
	return notes
}
