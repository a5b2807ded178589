package sites

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// What a queue is asked for where the sites file does not say it.
const (
	MostCores  = 64 // of all pilots together, for tasks that can do with fewer
	pilotCores = 8  // of each pilot, or as many as one worker needs
)

// Needs are what a job wants of the sites.
type Needs struct {
	Workers int   // how many
	Unpaid  bool  // the run has sites that cost nothing
	Elastic bool  // fewer do, too
	MPI     bool  // the workers of a node do best in one pilot
	Cores   int   // of each; 0 means one
	GPUs    int   // of each
	Memory  int64 // of each, in bytes

	Script *jobscript.Script // that the workers run; nil when it is no job script
}

// Sized returns the site with what its queueing system is to be asked for by a job, where
// nobody has written how many pilots there are to be, and a sentence that tells of it; that is
// empty where there was nothing to choose.
func (s *Site) Sized(n Needs) (*Site, string) {
	if n.Script != nil {
		s = s.forScript(n)
	}
	if s.Kind.MakesHosts {
		return s.rented(n), ""
	}
	if s.Unnamed {
		return s.sizedForThisMachine(n)
	}
	if !s.Batch() || s.Pilots > 0 || s.Exclusive {
		return s, ""
	}
	worker := max(1, n.Cores)
	cores := max(1, n.Workers) * worker
	if n.Elastic {
		cores = min(cores, max(MostCores, worker))
	}
	sized := *s
	each := max(s.Cores, s.Slots)
	if each == 0 {
		each = min(cores, max(worker, pilotCores/worker*worker))
		if n.GPUs > 0 {
			each = worker // GPUs of one node are few
		}
		sized.Chosen = cores > 1
		sized.Large = n.MPI
	}
	sized.Pilots = min((cores+each-1)/each, maxPilots)
	if n.Elastic && sized.Pilots*each > MostCores {
		sized.Pilots = max(1, MostCores/each)
	}
	if sized.Chosen { // all of about the same size
		workers := (cores + worker - 1) / worker
		each = min(each, (workers+sized.Pilots-1)/sized.Pilots*worker)
		sized.Cores = each
	}
	if s.File == "" && n.Script == nil { // nobody can have written the other keys either
		sized.GPUs = n.GPUs
		sized.Memory = n.Memory * int64(each/worker)
	}
	if sized.Pilots == 1 && !sized.Chosen {
		return &sized, ""
	}
	where := "under [site." + s.Name + "]"
	if s.File == "" {
		where += " in a sites file"
	}
	cores = sized.Pilots * each
	return &sized, fmt.Sprintf("asks %s for %d %s; pilots = ..., cores = ... and walltime = ... %s change that",
		s.Kind.Queue, cores, format.Plural(cores, "core"), where)
}

// OnNodes returns the pilots of a Chosen site, and the cores of each, where a node has so many cores
// and a worker needs so many. Ok is false when the site's own numbers stay.
func (s *Site) OnNodes(node, worker int) (pilots, cores int, ok bool) {
	grow := s.Large && s.Pilots > 1 && s.Memory == 0 && s.GPUs == 0 // what a node has of these is not known
	if !s.Chosen || node == 0 || node >= s.Cores && !grow {
		return 0, 0, false
	}
	all := s.Pilots * s.Cores
	cores = max(worker, node/worker*worker)
	if pilots = (all + cores - 1) / cores; grow { // all of about the same size
		cores = (all/worker + pilots - 1) / pilots * worker
	}
	return pilots, cores, true
}

// mostPerCore is how many workers share a core of this machine at most.
const mostPerCore = 8

// sizedForThisMachine is Sized for this machine where nobody has named a site: it takes all workers of a
// parallel program, and each task of a sweep, though they share its cores.
func (s *Site) sizedForThisMachine(n Needs) (*Site, string) {
	workers := n.Workers
	if n.Elastic {
		workers = 1
	}
	slots := min(workers*max(1, n.Cores), s.Cores*mostPerCore)
	if slots <= s.Slots || slots < n.Cores {
		return s, ""
	}
	sized := *s
	sized.Slots = slots
	if n.Cores == 0 {
		return &sized, fmt.Sprintf("%d workers share the %d %s of this machine", slots, s.Cores, format.Plural(s.Cores, "core"))
	}
	sized.Cores = slots
	return &sized, fmt.Sprintf("%d cores are asked of this machine, which has %d", slots, s.Cores)
}
