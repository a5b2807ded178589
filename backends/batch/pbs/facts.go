package pbs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	versionForm = lazyregexp.New(`pbs_version = ([0-9A-Za-z.]+)`)
	torqueForm  = lazyregexp.New(`(?i)^version: *[0-9]`)
	heading     = lazyregexp.New(`^(?:Queue|Server): (\S+)$`)

	// unavailable matches the states of a node whose unassigned cores no job can get.
	unavailable = lazyregexp.New(`down|offline|unknown|unresolvable|Stale|initializing|provisioning|maintenance|exclusive|busy`)
)

// facts parses the output of probe.sh.
func facts(out string) (*batch.Facts, error) {
	s := sections(out)
	if other := s["other"]; len(other) > 0 {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpDescribe, Err: fmt.Errorf("the scheduler is Grid Engine, not PBS: qstat printed %.100q", other[0]), Hint: "replace pbs+ with sge+ in the site's URL"}
	}
	for _, line := range s["version"] {
		if torqueForm.MatchString(line) {
			return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpDescribe, Err: errors.New("the scheduler is Torque, not PBS Professional: " + strings.TrimSpace(line)),
				Hint: "copy the dialect in examples/dialects/torque.toml to your sites file"}
		}
	}
	if s["server"] == nil || s["queues"] == nil || s["end"] == nil {
		return nil, errors.New("the description of the queues is incomplete")
	}

	f := &batch.Facts{Largest: make(map[string]batch.Node)}
	if m := versionForm.FindStringSubmatch(strings.Join(s["version"], "\n")); m != nil {
		f.Info.Version = m[1]
	}

	def := ""
	var server map[string]string
	for _, server = range parseObjects(s["server"]) {
		if q := server["default_queue"]; q != "" {
			def = q
		}
		if n, ok := batch.Number(server["max_array_size"]); ok {
			f.MaxTasks = n
		}
	}

	nodes, slots, free := parseNodes(f, s["nodes"])
	var all gat.QueueState // the nodes of each queue are not known
	for _, line := range slices.Sorted(slices.Values(s["sizes"])) {
		if n := batch.ParseNode([]string{line}); n.Cores > 0 {
			all.AddSize(n)
		}
	}
	largest := batch.Node{Cores: all.NodeCores, GPUs: all.NodeGPUs, Memory: all.NodeMemory}
	user := strings.TrimSpace(strings.Join(s["user"], ""))
	groups := strings.Fields(strings.Join(s["groups"], " "))

	for _, a := range parseObjects(s["queues"]) {
		q := gat.QueueState{Name: a["name"], Default: a["name"] == def, Nodes: nodes, Slots: slots, FreeSlots: free, NodeCores: largest.Cores, NodeMemory: largest.Memory}
		if !strings.Contains(a["route_destinations"], "@") { // another server may have larger nodes
			f.Largest[q.Name] = largest
			q.Sizes = all.Sizes
		}
		limit := cmp.Or(a["resources_max.walltime"], server["resources_max.walltime"]) // the queue's may be the higher
		if d, ok := batch.ParseWalltime(limit, time.Second); ok {
			q.MaxWalltime = d
		}
		q.DefaultWalltime = defaultWalltime(server, a, q.MaxWalltime)
		q.MaxRunning = lowest(maxRunning(server, user), maxRunning(a, user))
		q.MaxSubmitted = lowest(maxSubmitted(server, user), maxSubmitted(a, user))

		enabled := a["enabled"] == "True"
		started := a["started"] == "True"
		q.Usable = enabled && started
		q.General = isGeneral(a)
		switch {
		case !enabled:
			q.State = "disabled"
			q.Why = "does not accept jobs"
		case !started:
			q.State = "stopped"
			q.Why = "does not start jobs"
		default:
			q.State = "started"
		}

		if why := whyForbidden(a, user, groups); why != "" {
			q.Usable = false
			q.Why = why
		}
		f.Info.Queues = append(f.Info.Queues, q)
	}

	return f, nil
}

// isGeneral reports whether a queue's attributes show that it takes ordinary jobs from any user.
func isGeneral(attributes map[string]string) bool {
	for name, value := range attributes {
		restricted := value == "True" && (strings.HasPrefix(name, "acl_") || name == "from_route_only")
		special := strings.HasPrefix(name, "default_chunk.") ||
			(strings.HasPrefix(name, "resources_min.") && name != "resources_min.walltime")
		hasGPUs := strings.HasSuffix(name, ".ngpus") && value != "0" // the queue's nodes are not known
		if restricted || special || hasGPUs {
			return false
		}
	}
	return strings.EqualFold(attributes["queue_type"], "Execution")
}

// parseObjects parses the output of qstat -Q -f or qstat -B -f into one map of attributes for each heading. It
// joins folded lines, and the values of an attribute that has a line for each, such as max_run.
func parseObjects(lines []string) []map[string]string {
	var all []map[string]string
	last := ""
	for _, line := range lines {
		if m := heading.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			all = append(all, map[string]string{"name": m[1]})
			last = ""
			continue
		}
		if len(all) == 0 {
			continue
		}
		if m := attribute.FindStringSubmatch(line); m != nil {
			object := all[len(all)-1]
			object[m[1]] = batch.Joined(object[m[1]], ",", m[2])
			last = m[1]
		} else if rest, ok := strings.CutPrefix(line, "\t"); ok && last != "" {
			all[len(all)-1][last] += rest
		}
	}
	return all
}

// parseNodes parses the node list, in which each name is followed by the attributes that probe.sh selects.
// It adds node names to f, and returns the numbers of nodes, of cores and of free cores.
func parseNodes(f *batch.Facts, lines []string) (nodes, slots, free int) {
	var up bool
	for _, line := range lines {
		key, value, has := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case key == "": // a blank line
		case !has:
			nodes++
			if len(f.Info.Nodes) < batch.MaxNodeNames {
				f.Info.Nodes = append(f.Info.Nodes, key)
			}
		case key == "state":
			up = !unavailable.MatchString(value)
		case key == "resources_available.ncpus":
			if n, ok := batch.Number(value); ok {
				slots += n
				if up {
					free += n
				}
			}
		case key == "resources_assigned.ncpus":
			if n, ok := batch.Number(value); ok && up {
				free -= min(n, free)
			}
		}
	}
	return nodes, slots, free
}
