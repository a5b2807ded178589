package batchjob

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A script that requests several hosts gets one worker per host, and sees each worker as a node. The
// script itself runs in worker 0.

// nodes returns the names of the job's nodes.
func (alloc *Allocation) nodes() (names []string) {
	if alloc.plan == nil {
		return []string{host()}
	}
	for _, w := range alloc.plan.Workers {
		names = append(names, w.Name)
	}
	return names
}

// allProcesses returns the total number of processes that the script requested, or 0 if it requested none.
func (alloc *Allocation) allProcesses() int {
	return cmp.Or(alloc.AllProcesses, alloc.Processes*max(alloc.Hosts, 1))
}

// Slots returns how many ranks mpirun starts in each worker, for the given number of workers. If alloc is nil,
// each gets one.
func (alloc *Allocation) Slots(workers int) []int {
	if alloc == nil {
		return blocks(workers, workers)
	}
	return blocks(cmp.Or(alloc.AllProcesses, alloc.hostSlots()*workers), workers)
}

// blocks divides processes among nodes as evenly as possible. The first nodes get the remainder.
func blocks(processes, nodes int) []int {
	counts := slices.Repeat([]int{processes / nodes}, nodes)
	for i := range processes % nodes {
		counts[i]++
	}
	return counts
}

// countsText formats per-node counts as Slurm does, for example 2(x3),1.
func countsText(counts []int) string {
	var parts []string
	for len(counts) > 0 {
		same := 1
		for same < len(counts) && counts[same] == counts[0] {
			same++
		}
		part := strconv.Itoa(counts[0])
		if same > 1 {
			part += fmt.Sprintf("(x%d)", same)
		}
		parts = append(parts, part)
		counts = counts[same:]
	}
	return strings.Join(parts, ",")
}

// hostLists lists the job's nodes in two formats. The result each has one node name per process, and
// counted has "NAME COUNT" for every node.
func (alloc *Allocation) hostLists() (each, counted []string) {
	nodes := alloc.nodes()
	for i, n := range alloc.Slots(len(nodes)) {
		each = append(each, slices.Repeat(nodes[i:i+1], n)...)
		counted = append(counted, nodes[i]+" "+strconv.Itoa(n))
	}
	return each, counted
}

// writeHosts writes the files in which schedulers list a job's nodes.
func (alloc *Allocation) writeHosts() error {
	each, _ := alloc.hostLists()
	var slots []byte
	for _, name := range alloc.nodes() {
		slots = fmt.Appendf(slots, "%s %d %s@%[1]s UNDEFINED\n", name, alloc.Cores, alloc.queue())
	}
	hosts := []byte(strings.Join(each, "\n") + "\n")
	return errors.Join(alloc.dir.update(hostsName, hosts), alloc.dir.update(slotsName, slots))
}
