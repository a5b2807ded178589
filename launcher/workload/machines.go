package workload

import (
	"cmp"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Machines says which machines to use, and within which limits. The zero value means all sites of
// the user's sites file, or this machine if there is no such file.
type Machines struct {
	// Dir is the base of relative paths, and is searched for sites.toml. Empty means the current
	// directory.
	Dir string `json:"dir,omitempty"`
	// SitesFile is the path of the sites file. Empty means sites.toml in Dir, else
	// zorilla/sites.toml in the user's configuration directory.
	SitesFile string `json:"sites_file,omitempty"`
	// Sites selects sites by their names in the file, by URLs such as "local:" or
	// "slurm+ssh://me@host", or by the host names of ssh. Empty means all sites of the file.
	Sites []string `json:"sites,omitempty"`
	// Set overrides keys of the sites file, as --set does. Each element has the form KEY=VALUE or
	// SITE.KEY=VALUE, such as "queue=long" or "das.account=physics". An element without a site
	// applies to every selected site that accepts the key. It is an error if it applies to none.
	Set []string `json:"set,omitempty"`

	// Session names a session started by "zorilla up". Empty means the running session, if any.
	Session string `json:"session,omitempty"`
	// New requests new machines even if a session is running.
	New bool `json:"new,omitempty"`

	// Size is the amount of resources that a session for many jobs requests from queues and clouds.
	Size Size `json:"size,omitzero"`
	// Idle is how long a pilot waits for work in a session for many jobs. Zero means 10 minutes.
	Idle time.Duration `json:"idle,omitempty"`

	// MaxCost limits the total cost of all cloud sites. If it is zero, the user is asked.
	MaxCost iaas.Money `json:"max_cost,omitempty"`
	// Lease is how long workers keep running without contact to this machine. Zero means 16 hours.
	Lease time.Duration `json:"lease,omitempty"`
	// UploadLimit limits the bytes per second of files and packages that this machine sends.
	UploadLimit int64 `json:"upload_limit,omitempty"`
	// Listen makes this machine a public hub. It is the HOST:PORT at which pilots can reach the machine.
	// Empty means that no port is opened.
	Listen string `json:"listen,omitempty"`

	// Pilot is the path of the pilot binary. Empty means $ZORILLA_PILOT, else one is found or built.
	Pilot string `json:"pilot,omitempty"`
	// Verbose makes pilots log more, and saves the log of a site that loses a pilot.
	Verbose bool `json:"verbose,omitempty"`
}

// Size is the number of workers that a session is sized for, and what each of them needs.
type Size struct {
	Workers  int           `json:"workers,omitempty"`   // 0 means 1
	Cores    int           `json:"cores,omitempty"`     // per worker; 0 means one slot
	GPUs     int           `json:"gpus,omitempty"`      // per worker
	PerGPU   int           `json:"per_gpu,omitempty"`   // the workers that share one GPU; 0 means 1
	GPUModel string        `json:"gpu_model,omitempty"` // empty means any
	Memory   int64         `json:"memory,omitempty"`    // bytes per worker; 0 means the memory that comes with a slot
	Disk     int64         `json:"disk,omitempty"`      // bytes of scratch space
	Walltime time.Duration `json:"walltime,omitempty"`  // wall time to request from queues; 0 means an hour
}

// Needs returns the description from which the size of the session's pilots is chosen.
func (s Size) Needs() sites.Needs {
	return sites.Needs{
		Workers:  max(s.Workers, 1),
		Cores:    s.Cores,
		GPUs:     s.GPUs,
		PerGPU:   s.PerGPU,
		GPUModel: s.GPUModel,
		Memory:   s.Memory,
		Disk:     s.Disk,
	}
}

// GPURequest returns the GPUs of each worker.
func (s Size) GPURequest() GPURequest { return GPURequest{s.GPUs, s.PerGPU, s.GPUModel} }

// Wanted returns the resources that the sites must be able to provide.
func (s Size) Wanted() sites.Wanted {
	return sites.Wanted{
		Workers:  max(s.Workers, 1),
		Min:      1,
		Cores:    s.Cores,
		Memory:   s.Memory,
		Disk:     s.Disk,
		GPUs:     s.GPUs,
		PerGPU:   s.PerGPU,
		Walltime: s.Walltime,
	}
}

// Check returns an error if a number is out of its range.
func (m *Machines) Check() error {
	if m.Lease != 0 && m.Lease < sites.MinLease {
		return fmt.Errorf("--lease %v is too short: the minimum is %v", m.Lease, sites.MinLease)
	}
	if err := CheckListen(m.Listen); err != nil {
		return err
	}
	return cmp.Or(CheckWorkers(cmp.Or(m.Size.Workers, 1)), CheckCores(cmp.Or(m.Size.Cores, 1)), m.Size.GPURequest().check())
}

// CheckListen returns an error if address is not valid for [Machines].Listen.
func CheckListen(address string) error {
	if address == "" {
		return nil
	}
	if err := sites.CheckPublicAddress(address, "--listen me.example.org:7420"); err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	return nil
}
