package quota

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Resource is something that a guest limits.
type Resource uint8

// The resources.
const (
	Memory  Resource = iota // bytes
	Disk                    // bytes
	Threads                 // processes and threads
	// Sessions counts process sessions; see setsid(2). Linux can give each its own share of the processor,
	// regardless of the priority of its processes. Many of them would starve the owner and the polls.
	Sessions
	Unreadable // directories and descriptor tables that cannot be measured; the limit is 0
	resources
)

// Limits holds the limit of each resource.
type Limits [resources]int64

// LimitsOf returns the limits of a guest that makes an offer.
func LimitsOf(o wire.Offer) Limits {
	const unlimited = wire.MaxBytes // for a host that does not report its capacity
	return Limits{
		Memory:   cmp.Or(o.Memory, unlimited),
		Disk:     cmp.Or(o.Disk, unlimited),
		Threads:  1024 + 128*int64(o.Cores),
		Sessions: 32 + 4*int64(o.Cores),
	}
}

// Usage holds the amounts that each job uses. The zero job ID stands for the pilot, and for files that jobs share.
type Usage map[wire.JobID]*[resources]int64

// Add adds to a job's use of a resource.
func (u Usage) Add(job wire.JobID, r Resource, amount int64) {
	if u[job] == nil {
		u[job] = new([resources]int64)
	}
	u[job][r] += amount
}

// Of returns a job's use of a resource.
func (u Usage) Of(job wire.JobID, r Resource) int64 {
	if u[job] == nil {
		return 0
	}
	return u[job][r]
}

// Total returns the use of a resource by all jobs and the pilot.
func (u Usage) Total(r Resource) (total int64) {
	for _, amounts := range u {
		total += amounts[r]
	}
	return total
}

// An Excess is the error for a resource whose use is above its limit.
type Excess struct {
	Resource    Resource
	Used, Limit int64
	Host        bool // the host itself is nearly out of the resource; Used and Limit are not set
	Lost        bool // Used is the loss of free space, to which the owner may have contributed
}

func (e *Excess) Error() string {
	name := [resources]string{Memory: "memory", Disk: "disk space", Threads: "processes and threads", Sessions: "process sessions"}[e.Resource]
	switch {
	case e.Host:
		return "the guest's machine is nearly out of " + name
	case e.Lost:
		return fmt.Sprintf("the guest's disk has lost %s of free space during the job, which is more than its limit", bytesize.Format(e.Used))
	case e.Resource == Unreadable:
		return "the guest cannot measure its disk use, because a directory or process is unreadable"
	case e.Resource == Memory || e.Resource == Disk:
		return fmt.Sprintf("the guest's limit of %s of %s was exceeded", bytesize.Format(e.Limit), name)
	}
	return fmt.Sprintf("the guest's limit of %d %s was exceeded", e.Limit, name)
}

// Check returns the first limit that u exceeds, or nil. It also returns those of the jobs that must stop: the
// largest users of the resource, until the rest fits.
func (l Limits) Check(u Usage, jobs map[wire.JobID]bool) (*Excess, []wire.JobID) {
	for r := range resources {
		used := u.Total(r)
		if used <= l[r] {
			continue
		}
		largest := slices.SortedFunc(maps.Keys(jobs), func(a, b wire.JobID) int {
			return cmp.Or(cmp.Compare(u.Of(b, r), u.Of(a, r)), a.Compare(b))
		})
		n := 0
		for rest := used; n < len(largest) && rest > l[r]; n++ {
			rest -= u.Of(largest[n], r)
		}
		return &Excess{Resource: r, Used: used, Limit: l[r]}, largest[:n]
	}
	return nil, nil
}

// MinDiskLoss is the loss of free space, in bytes, that a [DiskLoss] always tolerates. The owner's programs write
// to the same file system.
const MinDiskLoss = 4 << 30

// A DiskLoss limits the disk space that jobs hide from the scans, for example in deleted files. It cannot tell that
// space from the owner's own writes, and counts both. The zero value is ready for use.
type DiskLoss struct {
	room int64 // the largest sum of free and visibly used bytes since the guest last had no jobs
}

// Check takes the free bytes of the file system, and the bytes that a scan has found. It returns an excess if
// the free space has shrunk by more than limit and [MinDiskLoss] while the guest has had jobs.
func (d *DiskLoss) Check(free, used, limit int64, hasJobs bool) *Excess {
	if !hasJobs || free+used > d.room {
		d.room = free + used
	}
	if lost := d.room - free; hasJobs && lost > max(limit, MinDiskLoss) {
		return &Excess{Resource: Disk, Used: lost, Limit: limit, Lost: true}
	}
	return nil
}
