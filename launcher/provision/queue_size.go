package provision

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults for the size of pilots at a cluster.
const (
	defaultPilotCores = 8         // cores of a pilot, unless one worker needs more
	maxWholeNodes     = 4         // maximum number of nodes requested for a sweep whose tasks each take a whole node
	minPilotMemory    = 256 << 20 // minimum memory request in bytes, because the pilot process itself needs memory
)

// wholeMemoryFlag asks Slurm for all memory of a node.
const wholeMemoryFlag = "--mem=0"

func (queueKind) size(r *sites.PilotRequest, job sizing) {
	r.Scheduled = true
	if job.Script != nil {
		sizeForScript(r, job.Needs)
	}
	if r.Pilots == 0 && !r.Exclusive {
		choosePilots(r, job.Needs)
	} else {
		limitToRemaining(r, job.Needs)
	}
	workers := max(1, max(r.Cores, r.Slots)/max(1, job.Cores)) // number of workers on each pilot
	r.Disk = cmp.Or(r.Disk, job.Disk*int64(workers))
	// Without a sites file, request the GPUs and memory that the job's workers need.
	if r.Site.File == "" && job.Script == nil && !r.Exclusive {
		r.GPUs = cmp.Or(r.GPUs, job.GPUs)
		r.Memory = cmp.Or(r.Memory, job.Memory*int64(workers))
	}
}

// limitToRemaining reduces r.Pilots so that no more pilots are requested than a sweep's unfinished tasks need.
func limitToRemaining(r *sites.PilotRequest, n sites.Needs) {
	if n.Remaining == 0 || r.Pilots == 0 {
		return
	}
	if r.Site.Shape == gat.Multi && n.Remaining < n.Workers {
		return // keep the number of pilots, because a resumed sweep reuses multi-node batch jobs of the original size
	}
	perPilot := 1 // assume one worker per pilot if workers also need GPUs, memory or whole nodes
	if n.GPUs == 0 && n.Memory == 0 && (n.Script == nil || !n.Script.Exclusive) {
		perPilot = max(1, cmp.Or(r.Cores, r.Slots)/max(1, n.Cores))
		if r.Slots > 0 {
			perPilot = min(perPilot, r.Slots)
		}
	}
	r.Pilots = min(r.Pilots, (n.Remaining+perPilot-1)/perPilot)
}

// choosePilots divides the cores that a job needs among pilots.
func choosePilots(r *sites.PilotRequest, n sites.Needs) {
	site := r.Site
	worker := max(1, n.Cores)
	cores := max(1, n.Workers) * worker
	if n.Elastic {
		cores = min(cores, max(MaxElasticCores, worker))
	}
	each := max(r.Cores, r.Slots)
	if each == 0 {
		each = min(cores, max(worker, defaultPilotCores/worker*worker))
		if n.GPUs > 0 {
			each = worker // request one pilot per worker, because a node has few GPUs
		}
		r.AutoSized = cores > 1
		r.FewPilots = n.MPI
	}
	r.Pilots = min((cores+each-1)/each, sites.MaxPilots)
	if n.Elastic && r.Pilots*each > MaxElasticCores {
		r.Pilots = max(1, MaxElasticCores/each)
	}
	if r.AutoSized { // make all pilots about the same size
		workers := (cores + worker - 1) / worker
		each = min(each, (workers+r.Pilots-1)/r.Pilots*worker)
		r.Cores = each
	}
	limitToRemaining(r, n)
	if r.Pilots == 1 && !r.AutoSized {
		return
	}

	cores = r.Pilots * each
	text := fmt.Sprintf("asks %s for %d %s", site.Kind.Queue, cores, format.Plural(cores, "core"))
	r.Note = hint.Add(text, fmt.Sprintf("to change the request, add --set %[1]s.pilots=N, --set %[1]s.cores=N or --set %[1]s.walltime=DURATION", site.Name))
}

// sizeForScript gives each pilot the size that the job script would have had as a job of its
// own. Keys of the sites file take precedence.
func sizeForScript(r *sites.PilotRequest, n sites.Needs) {
	site, script := r.Site, n.Script
	scheduler := site.Kind.Queue
	r.Names = scriptNames(site, script)
	if site.Cores+site.Slots == 0 {
		r.Cores, r.AutoSized = n.Cores, script.Exclusive || site.Exclusive
	}
	workers := max(1, max(r.Cores, site.Slots)/max(1, n.Cores)) // number of workers on each pilot
	r.GPUs = cmp.Or(site.GPUs, n.GPUs)
	if script.Exclusive || n.GPUs > 0 && r.GPUs < 2*n.GPUs {
		workers = 1
	}
	if !site.Exclusive && n.Memory > 0 {
		r.Memory = cmp.Or(site.Memory, max(n.Memory*int64(workers), minPilotMemory))
	}
	if !script.Exclusive {
		return
	}
	// Request all memory explicitly, because Slurm grants a whole node without all of its memory.
	if r.Memory == 0 && scheduler == wire.Slurm {
		r.Native = slices.Concat([]string{wholeMemoryFlag}, site.Native)
	}
	// Do not request whole hosts from Grid Engine unless the site says so, because it grants them only if
	// its administrator has set that up. Request all cores explicitly there and from PBS, which both
	// report no more slots than were requested.
	r.Exclusive = site.Exclusive || scheduler != wire.GridEngine
	r.AllCores = r.AutoSized && scheduler != wire.Slurm
	r.Pilots = cmp.Or(site.Pilots, n.Workers)
	if n.Elastic {
		r.Pilots = cmp.Or(site.Pilots, min(n.Workers, maxWholeNodes))
	}
}

// scriptNames returns the job script's queue, account and other [gat.Name] values that the sites file does
// not override. It prefers the directives for the site's own scheduler if the script has any.
func scriptNames(site *sites.Site, script *jobscript.Script) []gat.Name {
	scheduler := script.Scheduler
	if slices.ContainsFunc(script.Names, func(n gat.Name) bool { return n.Scheduler == site.Kind.Queue }) {
		scheduler = site.Kind.Queue
	}
	written := map[gat.NameKind]string{
		gat.QueueName:      site.Queue,
		gat.AccountName:    site.Account,
		gat.ProjectName:    site.Account,
		gat.ConstraintName: site.Constraint,
	}
	return slices.DeleteFunc(slices.Clone(script.Names), func(n gat.Name) bool { return n.Scheduler != scheduler || written[n.Kind] != "" })
}

// namesText lists which of a job script's queue, account and other [gat.Name] values are used and which
// are ignored. It returns "" if there are none.
func namesText(names, used []gat.Name) string {
	var known, unknown, parts []string
	for _, n := range names {
		if slices.Contains(used, n) {
			known = append(known, n.String())
		} else if n.Kind != gat.GPUName { // a GPU model is not ignored, because pilots check it themselves
			unknown = append(unknown, n.String())
		}
	}
	if len(known) > 0 {
		parts = append(parts, "uses the script's "+strings.Join(known, ", "))
	}
	if len(unknown) > 0 {
		parts = append(parts, "left out these settings, which the site does not know: "+strings.Join(unknown, ", "))
	}
	return strings.Join(parts, "; ")
}

// fitToNodes adjusts an automatically sized request to nodes that have node cores, for workers that each
// need worker cores. It returns false if the request needs no change.
func fitToNodes(r *sites.PilotRequest, node, worker int) (pilots, cores int, ok bool) {
	// Enlarge pilots only if they need no memory or GPUs, because a node's amounts of those are unknown.
	grow := r.FewPilots && r.Pilots > 1 && r.Memory == 0 && r.GPUs == 0
	if !r.AutoSized || node == 0 || node >= r.Cores && !grow {
		return 0, 0, false
	}
	all := r.Pilots * r.Cores
	cores = max(worker, node/worker*worker)
	pilots = (all + cores - 1) / cores
	if grow { // make all pilots about the same size
		cores = (all/worker + pilots - 1) / pilots * worker
	}
	return pilots, cores, true
}

// pilotResources returns the resources that one pilot requests from the scheduler.
func pilotResources(r *sites.PilotRequest) gat.Resources {
	site := r.Site
	return gat.Resources{
		Shape:      site.Shape,
		Cores:      cmp.Or(r.Cores, r.Slots),
		GPUs:       r.GPUs,
		Memory:     r.Memory,
		Disk:       r.Disk,
		Walltime:   site.Walltime,
		Queue:      site.Queue,
		Account:    site.Account,
		Constraint: site.Constraint,
		Image:      r.Image,
		Exclusive:  r.Exclusive,
		Inside:     reachedInside(site),
		Native:     r.Native,
		Warning:    warningTime(r.StopBefore, site.Walltime),
	}
}

// warningTime returns how long before the end of its wall time the scheduler warns a job.
func warningTime(stopBefore, walltime time.Duration) time.Duration {
	switch {
	case stopBefore > 0 && walltime > 0:
		return min(stopBefore, walltime/2)
	case stopBefore > 0:
		return stopBefore
	case walltime == 0 || walltime >= 10*time.Minute:
		return time.Minute
	}
	return walltime / 10
}

// jobName returns the name of all jobs of a session.
func jobName(session wire.SessionID) string { return "zorilla-" + string(session) }

// pilotJob returns the submission of n pilots, without its command and files.
func pilotJob(session wire.SessionID, each gat.Resources, n int) gat.JobSpec {
	spec := gat.JobSpec{Name: jobName(session), Resources: each, Count: n}
	if each.Shape == gat.Multi {
		spec.Count, spec.Resources.Nodes = 1, n
	}
	return spec
}

// SampleJob returns a submission of the size that the sites file asks for, with a command that
// does nothing. A backend can render it to check the site's settings.
func SampleJob(site *sites.Site) gat.JobSpec {
	r := site.Request()
	r.Image = site.Image
	spec := pilotJob(placeholderSession, pilotResources(&r), r.Count())
	spec.Argv = []string{"/bin/true"}
	return spec
}

// Amounts by which a pilot's wall time exceeds that of its workers.
const (
	startAllowance = time.Minute // extra time for a pilot to join and to fetch files
	tasksPerPilot  = 4           // number of consecutive tasks that a pilot's wall time allows for, since the last one may be cut off
)

// pilotWalltime returns the wall time to request for workers or tasks that take up to the given
// time, in a queue with the given limit. Zero means no limit. A worker that asks for the
// queue's whole limit gets slightly less.
func pilotWalltime(r *sites.PilotRequest, worker, limit time.Duration, tasks bool) time.Duration {
	if fixed := r.Site.Walltime; fixed > 0 || worker == 0 {
		return fixed
	}
	pilot := worker + startAllowance + r.StopBefore
	switch {
	case limit == 0:
		return pilot
	case worker > limit:
		return worker // request the time unchanged, so that the scheduler's rejection names the user's own value
	case tasks:
		pilot += (tasksPerPilot - 1) * worker
	}
	return min(pilot, limit)
}
