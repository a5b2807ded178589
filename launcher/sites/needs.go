package sites

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Resources are what each worker needs. A request for a job, the resolved job and the size of a session all embed this
// struct.
type Resources struct {
	Cores    int           `json:"cores,omitempty"` // 0 means one slot
	GPUs     int           `json:"gpus,omitempty"`
	PerGPU   int           `json:"per_gpu,omitempty"`   // for a fraction of a GPU: the workers that share it, with GPUs set to 1
	GPUModel string        `json:"gpu_model,omitempty"` // such as "a100"; empty means any
	Memory   int64         `json:"memory,omitempty"`    // in bytes; 0 means the memory that comes with the worker's slots
	Disk     int64         `json:"disk,omitempty"`      // bytes of scratch space
	Walltime time.Duration `json:"walltime,omitempty"`  // how long a worker may run; 0 means that no limit is set
}

// Size is a number of workers, and the resources of each.
type Size struct {
	Workers int `json:"workers,omitempty"`
	Resources
}

// Needs describes a job to the code that sizes pilots and counts the workers that fit on them.
type Needs struct {
	Resources

	Workers int
	Min     int  // the minimum number of workers for the job to start; 0 means Workers
	Elastic bool // the job can also run with fewer workers, as a sweep can
	Whole   bool // a worker can restart only together with all others
	MPI     bool // the workers on one node should share one pilot

	MayEnlarge bool // the job is a sweep for which a session may add pilots

	Tasks int // the number of a sweep's tasks; 0 if unknown

	// StartBytes estimates the files, packages and images that each pilot fetches or installs before its first worker starts.
	StartBytes int64

	// Remaining is the number of unfinished tasks of a sweep that is run again or taken over, or 0. Queues
	// get no more pilots than these tasks can use, even if the site sets a larger number.
	Remaining int

	// HubOnly names the sites that get a hub and no pilots.
	HubOnly []string

	// Image is the reference of the job's image in a registry, if pilots in containers are to run in it.
	Image string
	// Platforms lists the platforms on which the program runs, such as "linux/amd64". Empty means any. It
	// restricts the instance types of a cloud.
	Platforms []string

	Script *jobscript.Script // the job script that the workers run, or nil
}

// SessionNeeds returns the needs of a session whose jobs are not known in advance.
func SessionNeeds(size Size) Needs {
	return Needs{Resources: size.Resources, Workers: max(size.Workers, 1), Min: 1}
}

// PerWorker returns the resources that one worker takes from a pilot.
func (n Needs) PerWorker() wire.Requirements {
	return wire.Requirements{
		Cores:     uint32(n.Cores),
		Memory:    n.Memory,
		Disk:      n.Disk,
		GPUs:      uint32(n.GPUs),
		PerGPU:    uint32(n.PerGPU),
		Exclusive: n.Script != nil && n.Script.Exclusive,
	}
}
