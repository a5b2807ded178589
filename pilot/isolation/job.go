package isolation

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A Job holds the parts of a job that affect its isolation at one site.
type Job struct {
	// Sandbox is set if the user has asked for a sandbox, with --sandbox or in the sites file.
	Sandbox bool
	// AllowNetwork, AllowShell and Binds are the flags with which the user opens a sandbox.
	AllowNetwork bool
	AllowShell   bool
	Binds        []string
	// ScriptBinds are the mounts that a job script asks for.
	ScriptBinds []string

	// Image is the kind of the job's image. It is empty if the job has none, or if the pilot already runs in it.
	Image wire.ImageKind
	// InPlace is set if the job uses an environment that is installed on the host.
	InPlace bool

	// Network is the network between the job's workers, or empty if they do not communicate.
	Network     wire.Network
	SharedPorts []uint16
	Channel     bool // the standard input is connected to the launcher

	Sweep     bool
	Once      bool // worker 0 starts processes in the other workers, as mpirun does
	Submitted bool // the job comes from "zorilla slurm", and needs its files at their original paths
	GPUs      bool
	Memory    int64 // bytes for each worker; 0 means its share of the host
}

// JobOf returns the job of a program at a site.
func JobOf(p *wire.Program, site string) Job {
	job := Job{
		Sandbox:      p.Sandbox,
		AllowNetwork: p.AllowNetwork,
		AllowShell:   p.AllowShell,
		Binds:        p.Binds,
		Network:      p.Network,
		Channel:      p.Channel,
		Sweep:        p.Table != "",
		Once:         p.Once != nil,
		GPUs:         p.GPUs > 0,
		Memory:       p.Memory,
	}
	if p.ReversePorts != nil {
		job.SharedPorts = p.ReversePorts.Ports
	}
	if s := p.Script; s != nil {
		job.ScriptBinds = s.Binds
		job.Submitted = s.Submitted != nil
	}

	for i, layer := range p.Packages {
		switch {
		case !layer.UsedAt(site): // the layer is for other sites
		case layer.Image != "" && i == 0:
			job.Image = layer.Image
		case layer.Name.IsZero() && layer.Needs == nil:
			job.InPlace = true
		}
	}
	return job
}
