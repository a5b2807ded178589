package provision

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults for the size of pilots at a cluster.
const (
	defaultPilotCores = 8         // cores of a pilot, unless one worker needs more
	maxSharedMemory   = 32 << 30  // bytes for all workers of a pilot; larger nodes are rare, or may not be allowed
	maxWholeNodes     = 4         // maximum number of nodes requested for a sweep whose tasks each take a whole node
	minPilotMemory    = 256 << 20 // minimum memory request in bytes, because the pilot process itself needs memory
)

// wholeMemoryFlag asks Slurm for all memory of a node.
const wholeMemoryFlag = "--mem=0"

// size gives pilots the resources that their workers need. The site's own keys take precedence.
func (queueKind) size(r *sites.PilotRequest, job sizing) {
	site := r.Site
	r.Scheduled = true
	if site.Cores == 0 && job.Cores > 1 {
		r.MinCores = job.Cores
	}
	if !site.Exclusive || job.Script != nil {
		r.GPUs = cmp.Or(site.GPUs, job.GPUs) // those of one worker, because a node has few
	}
	if job.Script != nil {
		sizeForScript(r, job)
	}

	choosesCount := r.Pilots == 0 && !r.Exclusive
	needsSeveral := job.Workers > 1 || job.Cores > 1
	choosesCores := choosesCount && r.Cores+r.Slots == 0 && needsSeveral
	if choosesCores {
		workers := chooseWorkers(r, job)
		r.Cores = workers * max(1, job.Cores)
		// A pilot divides its resources among its cores, so additional cores could leave room for fewer workers.
		r.OffersAllCores = workers == 1 || (job.Memory == 0 && job.GPUs == 0)
	}

	share := shareOf(r, job)
	r.Disk = cmp.Or(site.Disk, share.total(job.Disk))
	if job.Memory > 0 && !site.Exclusive {
		r.Memory = cmp.Or(site.Memory, max(share.total(job.Memory), minPilotMemory))
	}
	if share.workers() == 1 {
		r.FromJob = map[string]bool{"cores": job.Cores > 1, "memory": job.Memory > 0, "gpus": job.GPUs > 0}
	}
	deferToNative(r)
	memoryUnset := job.Memory > 0 && r.Memory == 0
	if memoryUnset && (site.Exclusive || nativeExclusive.MatchString(nativeFlags(site))) {
		requestWholeMemory(r)
	}

	cores := max(1, r.RequestedCores())
	r.WorkersEach = share.workers()
	if choosesCores && job.grantedCores > cores {
		cores = job.grantedCores
		r.WorkersEach = cores / max(1, job.Cores)
	}
	if choosesCount {
		useful := min(divideUp(max(1, job.Workers), r.WorkersEach), roomFor(r, job.queues))
		r.Pilots = min(useful, divideUp(job.concurrent(), r.WorkersEach))
		if job.Elastic {
			r.Pilots = min(r.Pilots, max(1, MaxElasticCores/cores))
		}
		if useful > r.Pilots {
			r.UsefulPilots = useful
		}
		r.RoomForMore = roomFor(r, job.queues) > r.Pilots
	}

	// A resumed sweep reuses its multi-node batch jobs, which have the original size.
	reusesJobs := site.Shape == gat.Multi && job.Remaining < job.Workers
	if job.Remaining > 0 && !reusesJobs {
		r.Pilots = min(r.Pilots, divideUp(job.Remaining, r.WorkersEach))
	}

	if choosesCores || (choosesCount && r.Pilots > 1) {
		r.Note = fmt.Sprintf("asks %s for %d %s", site.Kind.Queue, r.Pilots*cores, format.Plural(r.Pilots*cores, "core"))
		if choosesCount && r.Pilots == sites.MaxPilots {
			r.Note += fmt.Sprintf(" in %d pilots, which is the limit for one site", r.Pilots)
		}
	}
}

// roomFor returns how many pilots could run at once in the largest of the queues, if it had no other jobs. The
// result is from 1 to [sites.MaxPilots]. An amount that is unknown does not limit it.
func roomFor(r *sites.PilotRequest, queues []gat.QueueState) int {
	if len(queues) == 0 {
		return sites.MaxPilots
	}

	most := 1 // the scheduler explains why not even one pilot fits
	for _, q := range queues {
		room := int64(sites.MaxPilots)
		limit := func(nodes int, have, need int64) {
			if nodes > 0 && have > 0 && need > 0 {
				room = min(room, min(int64(nodes), room)*min(have/need, room))
			}
		}
		if r.WholeNodes {
			limit(q.Nodes, 1, 1)
		}
		limit(1, int64(q.Slots), int64(max(1, r.RequestedCores())))
		limit(q.Nodes, q.NodeMemory, r.Memory)
		limit(q.Nodes, int64(q.NodeGPUs), int64(r.GPUs))
		most = max(most, int(room))
	}
	return most
}

// These match the flags of Slurm, PBS, Grid Engine and HTCondor that decide a pilot's memory or GPUs.
var (
	nativeMemory    = lazyregexp.New(`--mem(-per-[cg]pu)?[= ]|\b(p?mem|h_vmem|mem_free|request_memory) ?=`)
	nativeAmount    = lazyregexp.New(`(?i)(?:--mem[= ]|\bmem=)(\d+)([mgt]?)b?\b`) // memory of a whole job
	nativeExclusive = lazyregexp.New(`--exclusive( |$)`)
	nativeGPUs      = lazyregexp.New(`--gres[= ]\S*\bgpu\b|--gpus|(^| )-G|\b(n?gpus?|request_gpus) ?=`)
)

func nativeFlags(site *sites.Site) string { return strings.Join(site.Native, " ") }

// nativeMemoryOf returns the bytes of memory that the site's native flags request for a pilot, or 0 if that is
// unknown.
func nativeMemoryOf(site *sites.Site) int64 {
	m := nativeAmount.FindStringSubmatch(nativeFlags(site))
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseInt(m[1], 10, 23) // a larger number is clamped
	return n << map[string]int{"": 20, "m": 20, "g": 30, "t": 40}[strings.ToLower(m[2])]
}

// requestWholeMemory asks for all memory of a node, because Slurm grants a whole node without all of its memory.
func requestWholeMemory(r *sites.PilotRequest) {
	if r.Site.Kind.Queue == wire.Slurm && !nativeMemory.MatchString(nativeFlags(r.Site)) {
		r.Native = slices.Concat([]string{wholeMemoryFlag}, r.Site.Native)
	}
}

// deferToNative drops the amounts that were derived from the job if the site's native flags request that
// resource. Both requests could conflict, and the pilot would offer no more than the derived amount.
func deferToNative(r *sites.PilotRequest) {
	flags := nativeFlags(r.Site)
	if nativeMemory.MatchString(flags) || nativeExclusive.MatchString(flags) {
		r.Memory = r.Site.Memory
	}
	if nativeGPUs.MatchString(flags) {
		r.GPUs = r.Site.GPUs
	}
}

func divideUp(a, b int) int { return (a + b - 1) / b }

// concurrent returns the number of workers that pilots are requested for, unless the site sets their number.
func (job sizing) concurrent() int {
	if job.Elastic {
		return max(1, min(job.Workers, MaxElasticCores/max(1, job.Cores)))
	}
	return max(1, job.Workers)
}

// chooseWorkers returns the number of workers on each pilot of a site that does not set its cores.
func chooseWorkers(r *sites.PilotRequest, job sizing) int {
	cores := cmp.Or(job.node.cores, defaultPilotCores)
	// MPI is fastest on few nodes, but the node with the most cores may lack the memory or GPUs.
	fillsNodes := job.MPI && job.Memory == 0 && r.Memory == 0 && r.GPUs == 0
	if !fillsNodes {
		cores = min(cores, defaultPilotCores)
	}

	most := int64(cores / max(1, job.Cores))
	limit := func(have, need int64) {
		if have > 0 && need > 0 {
			most = min(most, have/need)
		}
	}
	limit(cmp.Or(r.Memory, nativeMemoryOf(r.Site), min(cmp.Or(job.node.memory, maxSharedMemory), maxSharedMemory)), job.Memory)
	limit(int64(job.mostWorkers), 1)
	limit(r.Disk, job.Disk)
	limit(int64(r.GPUs*max(1, job.PerGPU)), int64(job.GPUs))

	// Make all pilots about the same size.
	pilots := divideUp(job.concurrent(), max(1, int(most)))
	return divideUp(job.concurrent(), pilots)
}

// A workerShare is the part of a pilot that one worker gets. A pilot divides each resource evenly among its
// slots, and a worker takes whole slots.
type workerShare struct{ taken, slots int }

// shareOf returns a worker's share of a pilot whose memory is limited by the site's key, or else by the nodes.
// A worker that fits nowhere gets a whole pilot, so that the rejection names the user's own numbers.
func shareOf(r *sites.PilotRequest, job sizing) workerShare {
	slots := cmp.Or(r.Slots, r.Cores, 1)
	offer := wire.Offer{
		Slots:  uint32(slots),
		Cores:  uint32(r.RequestedCores()),
		Memory: cmp.Or(r.Memory, job.node.memory),
		Disk:   r.Disk,
		GPUs:   uint32(r.GPUs),
	}
	needs := job.PerWorker()
	taken, fits := flood.PerWorker(&offer, &needs)
	if !fits {
		taken = slots
	}

	// Request nothing for more workers than the job has.
	return workerShare{taken: max(taken, slots/max(1, job.Workers)), slots: slots}
}

// workers returns the number of workers on a pilot.
func (s workerShare) workers() int { return s.slots / s.taken }

// total returns the bytes that a pilot needs so that each worker gets the given number.
func (s workerShare) total(each int64) int64 {
	return (each*int64(s.slots) + int64(s.taken) - 1) / int64(s.taken)
}

// A nodeSize has the most cores and memory that a pilot can get. Zero means unknown.
type nodeSize struct {
	cores  int
	memory int64 // bytes
}

// largestNode returns the most cores and the most memory of any nodes in the queues.
func largestNode(queues ...gat.QueueState) (n nodeSize) {
	for _, q := range queues {
		n.cores = max(n.cores, q.NodeCores)
		n.memory = max(n.memory, q.NodeMemory)
	}
	return n
}

// bestNode returns the size of the node that has room for the most workers of a job. It considers only nodes with the
// cores, memory and GPUs that the site's settings and one worker require. If no node qualifies, it returns
// [largestNode], and the submission later fails with an error that names the missing resource.
func bestNode(site *sites.Site, job sites.Needs, queues []gat.QueueState) nodeSize {
	least := gat.Resources{
		Cores:  max(cmp.Or(site.Cores, site.Slots), job.Cores),
		Memory: cmp.Or(site.Memory, nativeMemoryOf(site), job.Memory),
		GPUs:   cmp.Or(site.GPUs, job.GPUs),
	}
	var sizes []gat.NodeSize
	for _, q := range queues {
		sizes = append(sizes, q.SizesFor(least)...)
	}
	if len(sizes) == 0 {
		return largestNode(queues...)
	}

	workers := func(n gat.NodeSize) int64 {
		most := int64(n.Cores / max(1, job.Cores))
		if job.Memory > 0 && n.Memory > 0 {
			return min(most, n.Memory/job.Memory)
		}
		return most
	}
	best := slices.MaxFunc(sizes, func(a, b gat.NodeSize) int {
		return cmp.Or(cmp.Compare(workers(a), workers(b)), cmp.Compare(a.Cores, b.Cores), cmp.Compare(a.Memory, b.Memory))
	})
	return nodeSize{cores: best.Cores, memory: best.Memory}
}

// sizeForScript gives each pilot the cores or nodes that the job script would have had as a job of its own.
func sizeForScript(r *sites.PilotRequest, job sizing) {
	site := r.Site
	script := job.Script
	scheduler := site.Kind.Queue
	r.Names = scriptNames(site, script)
	if site.Cores+site.Slots == 0 {
		r.Cores = job.Cores
		r.OffersAllCores = script.Exclusive || site.Exclusive
	}
	if !script.Exclusive {
		return
	}

	if site.Memory == 0 && job.Memory == 0 {
		requestWholeMemory(r)
	}

	// Do not request whole hosts from Grid Engine unless the site says so, because it grants them only if
	// its administrator has set that up. Request all cores explicitly there and from PBS, which both
	// report no more slots than were requested.
	r.Exclusive = site.Exclusive || scheduler != wire.GridEngine
	if r.OffersAllCores && scheduler != wire.Slurm {
		r.MinCores = job.node.cores
	}

	r.Pilots = cmp.Or(site.Pilots, job.Workers)
	r.WholeNodes = true
	if job.Elastic {
		r.Pilots = cmp.Or(site.Pilots, min(job.Workers, maxWholeNodes))
	}
	useful := min(job.Workers, roomFor(r, job.queues))
	if site.Pilots == 0 && useful > r.Pilots {
		r.UsefulPilots = useful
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
		} else {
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

// pilotResources returns the resources that one pilot requests from the scheduler.
func pilotResources(r *sites.PilotRequest) gat.Resources {
	site := r.Site
	return gat.Resources{
		Shape:      site.Shape,
		Cores:      r.RequestedCores(),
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
		spec.Count = 1
		spec.Resources.Nodes = n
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
	tasksPerPilot  = 4           // maximum number of consecutive tasks that a pilot's wall time allows for, since the last one may be cut off
)

// roundsOf returns the number of consecutive tasks that a pilot's wall time allows for. Zero tasks means an unknown number.
func roundsOf(tasks int, r *sites.PilotRequest) int {
	if tasks == 0 {
		return tasksPerPilot
	}
	return min(tasksPerPilot, divideUp(tasks, r.Count()*max(1, r.WorkersEach)))
}

// pilotWalltime returns the wall time to request for a number of rounds of workers or tasks that take up to the given
// time, in a queue with the given limit. Zero means no limit. A worker that asks for the
// queue's whole limit gets slightly less.
func pilotWalltime(r *sites.PilotRequest, worker, limit time.Duration, rounds int) time.Duration {
	if fixed := r.Site.Walltime; fixed > 0 || worker == 0 {
		return fixed
	}

	pilot := worker + startAllowance + r.StopBefore
	switch {
	case limit == 0:
		return pilot
	case worker > limit:
		return worker // request the time unchanged, so that the scheduler's rejection names the user's own value
	}
	return min(pilot+time.Duration(rounds-1)*worker, limit)
}
