package batchjob

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// A script that requests several hosts gets one worker per host, and sees each worker as a node. The
// script itself runs in worker 0.

// nodes returns the names of the job's nodes.
func (j *Allocation) nodes() (names []string) {
	if j.plan == nil {
		return []string{host()}
	}
	for _, w := range j.plan.Workers {
		names = append(names, w.Name)
	}
	return names
}

// allProcesses returns the total number of processes that the script requested, or 0 if it requested none.
func (j *Allocation) allProcesses() int { return cmp.Or(j.AllProcesses, j.Processes*max(j.Hosts, 1)) }

// Slots returns how many ranks mpirun starts in each worker, for the given number of workers. If j is nil,
// each gets one.
func (j *Allocation) Slots(workers int) []int {
	if j == nil {
		return blocks(workers, workers)
	}
	return blocks(cmp.Or(j.AllProcesses, j.hostSlots()*workers), workers)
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
		parts, counts = append(parts, part), counts[same:]
	}
	return strings.Join(parts, ",")
}

// hostLists lists the job's nodes in two formats. The result each has one node name per process, and
// counted has "NAME COUNT" for every node.
func (j *Allocation) hostLists() (each, counted []string) {
	nodes := j.nodes()
	for i, n := range j.Slots(len(nodes)) {
		each = append(each, slices.Repeat(nodes[i:i+1], n)...)
		counted = append(counted, nodes[i]+" "+strconv.Itoa(n))
	}
	return each, counted
}

// writeHosts writes the files in which schedulers list a job's nodes.
func (j *Allocation) writeHosts() error {
	each, _ := j.hostLists()
	var slots []byte
	for _, name := range j.nodes() {
		slots = fmt.Appendf(slots, "%s %d %s@%[1]s UNDEFINED\n", name, j.Cores, j.queue())
	}
	return errors.Join(os.WriteFile(j.dir.file(hostsName), []byte(strings.Join(each, "\n")+"\n"), 0o600), os.WriteFile(j.dir.file(slotsName), slots, 0o600))
}
