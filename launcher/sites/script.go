package sites

import (
	"cmp"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// mostWholeHosts is how many nodes of a queue a sweep takes whose tasks have one each.
const mostWholeHosts = 4

// leastMemory is what a job asks for at least, in bytes: the pilot needs some, too.
const leastMemory = 256 << 20

// forScript returns the site with what a job script asks for, where the sites file says nothing.
// Each pilot of a queue then is a job of the size that the script itself would have had.
func (s *Site) forScript(n Needs) *Site {
	script, sized := n.Script, *s
	sized.Scripted, sized.GPUModel = true, script.GPUModel
	if script.Warning.Before > 0 {
		sized.StopBefore = cmp.Or(s.StopBefore, 2*script.Warning.Before) // half of it is the worker's
	}
	if !s.Batch() {
		return &sized
	}
	sized.Names = s.namesOf(script)
	if s.Cores+s.Slots == 0 {
		sized.Cores, sized.Chosen = n.Cores, script.Exclusive || s.Exclusive
	}
	workers := max(1, max(sized.Cores, s.Slots)/max(1, n.Cores)) // of a pilot
	sized.GPUs = cmp.Or(s.GPUs, n.GPUs)
	if script.Exclusive || n.GPUs > 0 && sized.GPUs < 2*n.GPUs {
		workers = 1
	}
	if !s.Exclusive && n.Memory > 0 {
		sized.Memory = cmp.Or(s.Memory, max(n.Memory*int64(workers), leastMemory))
	}
	if script.Exclusive && sized.Memory == 0 && s.Kind.Queue == wire.Slurm { // its whole nodes come without their memory
		sized.Native = slices.Concat([]string{"--mem=0"}, s.Native)
	}
	if script.Exclusive {
		// Grid Engine gives whole hosts only where its administrator has set that up, and then
		// tells no more slots than were asked for. PBS does not tell more either.
		sized.Exclusive, sized.AllCores = s.Exclusive || s.Kind.Queue != wire.GridEngine, sized.Chosen && s.Kind.Queue != wire.Slurm
		sized.Pilots = cmp.Or(s.Pilots, n.Workers)
		if n.Elastic {
			sized.Pilots = cmp.Or(s.Pilots, min(n.Workers, mostWholeHosts))
		}
	}
	return &sized
}

// namesOf returns the names that a site is asked for: those for its own scheduler if the script has
// any, and none in place of what the sites file says.
func (s *Site) namesOf(script *jobscript.Script) []gat.Name {
	scheduler := script.Scheduler
	if slices.ContainsFunc(script.Names, func(n gat.Name) bool { return n.Scheduler == s.Kind.Queue }) {
		scheduler = s.Kind.Queue
	}
	written := map[gat.NameKind]string{gat.QueueName: s.Queue, gat.AccountName: s.Account, gat.ProjectName: s.Account, gat.ConstraintName: s.Constraint}
	return slices.DeleteFunc(slices.Clone(script.Names), func(n gat.Name) bool { return n.Scheduler != scheduler || written[n.Kind] != "" })
}

// UnknownEverywhere says which names of a script are left out, where no site has a scheduler
// to ask; else, and for a nil script, it is empty.
func UnknownEverywhere(script *jobscript.Script, list []*Site) string {
	if script == nil || slices.ContainsFunc(list, func(s *Site) bool { return s.Batch() || s.Look }) {
		return ""
	}
	return NamesText(script.Names, nil)
}

// NamesText says which of a script's names are used and which are left out; empty when there are none.
func NamesText(names, used []gat.Name) string {
	var known, unknown, parts []string
	for _, n := range names {
		if slices.Contains(used, n) {
			known = append(known, n.String())
		} else if n.Kind != gat.GPUName { // pilots look for that themselves
			unknown = append(unknown, n.String())
		}
	}
	if len(known) > 0 {
		parts = append(parts, "uses the script's "+strings.Join(known, ", "))
	}
	if len(unknown) > 0 {
		parts = append(parts, "left out, as only its own cluster knows them: "+strings.Join(unknown, ", "))
	}
	return strings.Join(parts, "; ")
}
