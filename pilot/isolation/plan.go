// Package isolation decides how the processes of a worker are separated from their host.
//
// [Decide] takes a [Job]'s requests, its [Host]'s capabilities and the [Policy] of the host's owner.
// It returns a [Plan] with the root directory, mounts, network, confinement and limits, or a [*Refusal]. The launcher
// calls it to refuse a job early and for "zorilla plan". The pilot calls it for each worker, and its drivers carry the
// plan out. No other code decides which features can be combined.
//
// A sandbox has one attacker, the job, and one set of rules:
//
//   - It contains no path of the host that the job's files have chosen.
//   - It has no socket of the host.
//   - It gets no "zorilla shell", whose start-up files and output the job would control.
//   - It does not reach the host's network.
//
// The user's flags can relax these rules, unless the policy denies that. The package is pure.
package isolation

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Plan says how the processes of a worker run.
type Plan struct {
	Driver  Driver
	Root    Root
	Mounts  Mounts
	Network Network
	// Sandbox is the confinement and its gaps, or zero for none. For a virtual machine it applies to QEMU.
	Sandbox wire.Sandbox
	Limits  Limits
	// NoShell is the reason why "zorilla shell" is refused, or nil if it is allowed.
	NoShell *Refusal
}

// IsSandboxed reports whether the job is not trusted with the user's account, and so runs in a sandbox.
func (p Plan) IsSandboxed() bool { return p.Sandbox.Level != "" }

// A Driver names the way in which processes are started.
type Driver uint8

// The drivers.
const (
	Native  Driver = iota // the pilot starts them itself, in namespaces if the plan needs those
	Engine                // the host's Apptainer, Podman or Docker starts them
	Machine               // they run in a virtual machine under QEMU
)

// A Root is the file system that a worker sees.
type Root uint8

// The roots, from the most shared to the most separate.
const (
	HostRoot      Root = iota // all of the host's files
	FilteredRoot              // the host's paths, of which only the mounts can be opened
	PrivateRoot               // a new directory with only the mounts
	ContainerRoot             // a container image and the mounts
	MachineRoot               // the disk of a virtual machine, with copies of the mounts
)

// IsIsolated reports whether the worker can use only those files of its host that are mounted for it.
func (r Root) IsIsolated() bool { return r != HostRoot }

// IsOwn reports whether the worker has a root directory of its own, in which a file can have any path.
func (r Root) IsOwn() bool { return r >= PrivateRoot }

// IsImage reports whether the worker's programs and variables come from an image, and not from the host.
func (r Root) IsImage() bool { return r >= ContainerRoot }

// HasKernel reports whether the worker has its own processors, memory, users and host name.
func (r Root) HasKernel() bool { return r == MachineRoot }

// Mounts lists the host's files that an isolated worker gets, besides those that the pilot creates for it.
type Mounts struct {
	// Software adds the software that the login environment and the user's command line name. It applies to a
	// sandbox without an image, which always has the system's directories.
	Software bool
	// Anonymous hides the files in system directories that other users cannot read, the description of the
	// hardware, and the GPUs of other workers.
	Anonymous bool
	// SharedMemory gives a sandbox without namespaces the host's /dev/shm, which Python's multiprocessing needs.
	SharedMemory bool
	// Binds are those of the job script, followed by those of --bind.
	Binds []wire.Bind
}

// A Network describes a worker's network and the restrictions on its connections.
type Network struct {
	Kind NetworkKind
	// Namespaces is set if the network must be a namespace, which a program cannot bypass.
	Namespaces bool
	// Closed is set if no connection may leave the job's or the worker's own network.
	Closed bool
	// Required is set if the worker cannot run without its [PrivateNetwork]. Otherwise it gets [NoNetwork] on a host
	// that cannot create one.
	Required bool
	// Ports are the only TCP ports of the host to which a worker with [NoNetwork] can connect.
	Ports []uint16
	// Unreachable is set if "zorilla forward" must not connect to the worker, whose ports are those of the host.
	Unreachable bool
}

// A NetworkKind says whose network a worker uses.
type NetworkKind uint8

// The kinds of networks.
const (
	HostNetwork    NetworkKind = iota
	JobNetwork                 // the network of the job's workers; see package network
	PrivateNetwork             // a network for the worker alone, in which the pilot serves the ports of --share
	NoNetwork                  // at most a loopback interface for each process
)

// Limits are the owner's limits, which the kernel enforces for each sandboxed process. Zero means none.
type Limits struct {
	Memory  int64 // bytes
	Threads int64 // processes and threads
	Idle    bool  // the process gets the processor and the disk only when other programs do not need them
}

// A Host describes the isolation features of a machine's kernel.
type Host struct {
	// Sandbox is the strongest sandbox that works, or zero for none.
	Sandbox wire.Sandbox
	// Namespaces is set if the user can create user and mount namespaces.
	Namespaces bool
	// PortRules is set if Landlock can restrict TCP ports.
	PortRules bool
	// SocketScopes is set if Landlock can hide the host's abstract Unix sockets.
	SocketScopes bool
	// ScratchInMemory is set if the pilot's own files are in /dev/shm.
	ScratchInMemory bool
}

// HostWith returns a current Linux host whose strongest sandbox has the given level. "" means none. The launcher uses
// it for hosts that no pilot has tested yet.
func HostWith(level wire.SandboxLevel) Host {
	return Host{Sandbox: wire.Sandbox{Level: level}, Namespaces: level.HasNamespaces(), PortRules: true, SocketScopes: true}
}

// Decide returns the plan for a worker of a job. The error is a [*Refusal], or reports an invalid bind.
func Decide(job Job, host Host, policy Policy) (Plan, error) {
	d := decision{job: job, host: host, policy: policy}
	for _, step := range []func() error{d.checkPolicy, d.confine, d.chooseRoot, d.chooseMounts, d.chooseNetwork} {
		if err := step(); err != nil {
			return Plan{}, err
		}
	}
	return d.plan, nil
}

// ForHostPrograms returns the plan for programs of the host that process the job's image, such as QEMU. They have the
// worker's sandbox, network and limits, but not its image and binds.
func (p Plan) ForHostPrograms() Plan {
	p.Driver = Native
	p.Root = rootFor(p.Sandbox.Level)
	p.Mounts.Binds = nil
	return p
}

// rootFor returns the root of a worker without an image.
func rootFor(level wire.SandboxLevel) Root {
	switch {
	case level == "":
		return HostRoot
	case level.HasNamespaces():
		return PrivateRoot
	}
	return FilteredRoot
}

// A decision is the state of one call of [Decide].
type decision struct {
	job    Job
	host   Host
	policy Policy
	plan   Plan
}

// permit returns a refusal if the owner denies a feature.
func (d *decision) permit(f Feature) error {
	if d.policy.Denied&f != 0 {
		return &Refusal{Feature: f, Cause: DeniedByOwner, Owner: d.policy.Owner}
	}
	return nil
}

// checkPolicy refuses the features that the job asks for and the owner denies, whatever the host can do.
func (d *decision) checkPolicy() error {
	job := d.job
	for _, use := range []struct {
		feature Feature
		used    bool
	}{
		{HostPaths, slices.ContainsFunc(job.Binds, isHostPath)},
		{ScriptMounts, len(job.ScriptBinds) > 0},
		{Internet, job.AllowNetwork},
		{HostPeers, job.Network == wire.NetworkHost},
		{RemoteCommands, job.Once},
		{Machines, job.Image == wire.ImageMachine},
		{HostSoftware, job.InPlace},
	} {
		if err := d.permit(use.feature); use.used && err != nil {
			return err
		}
	}

	if limit := d.policy.Limits.Memory; limit > 0 && job.Memory > limit {
		return &Refusal{Feature: Memory, Cause: DeniedByOwner, Owner: d.policy.Owner, Wanted: job.Memory, Limit: limit}
	}
	return nil
}

// isHostPath reports whether the source of a valid bind is on the host, and not in the worker's directory.
func isHostPath(bind string) bool {
	b, _ := wire.ParseBind(bind) // chooseMounts reports an error
	return !b.InProject()
}

// confine chooses the sandbox and the limits, and decides about shells.
func (d *decision) confine() error {
	wanted := d.policy.Sandbox
	if d.job.Sandbox {
		wanted = max(wanted, SandboxRequired)
	}

	switch best := d.host.Sandbox; {
	case wanted == SandboxOptional: // nobody has asked for a sandbox
	case wanted == SandboxFull && best != wire.Sandbox{Level: wire.SandboxFull}:
		return &Refusal{Feature: WeakSandbox, Cause: DeniedByOwner, Owner: d.policy.Owner}
	case wanted == SandboxRequired && best.Level == "":
		return &Refusal{Cause: NoSandbox}
	default:
		d.plan.Sandbox = best
	}
	d.plan.Limits = d.policy.Limits

	switch {
	case d.policy.Denied&Shells != 0:
		d.plan.NoShell = &Refusal{Feature: Shells, Cause: DeniedByOwner, Owner: d.policy.Owner}
	case d.plan.IsSandboxed() && !d.job.AllowShell:
		d.plan.NoShell = &Refusal{Feature: Shells, Cause: NotInSandbox}
	}
	return nil
}

// chooseRoot chooses the root and the driver that can provide it.
func (d *decision) chooseRoot() error {
	job := d.job
	plan := &d.plan
	plan.Root = rootFor(plan.Sandbox.Level)

	switch {
	case job.Image == wire.ImageMachine && job.GPUs:
		return &Refusal{Feature: GPUs, Cause: NotInMachine}
	case job.Image == wire.ImageMachine:
		plan.Root = MachineRoot
		plan.Driver = Machine
	case job.Image == "" && job.Submitted && !plan.Root.IsOwn():
		return d.permit(HostLinks)
	case job.Image == "": // the worker keeps its root
	case plan.Root == FilteredRoot: // a container of the host's engine is no sandbox
		return &Refusal{Feature: SandboxedImages, Cause: NoNamespaces}
	case plan.Root == PrivateRoot:
		plan.Root = ContainerRoot
	default:
		plan.Root = ContainerRoot
		if !d.host.Namespaces {
			plan.Driver = Engine
		}
		return d.permit(UnconfinedImages)
	}
	return nil
}

// chooseMounts fixes the host's files that the worker gets.
func (d *decision) chooseMounts() error {
	job := d.job
	plan := &d.plan
	mounts := &d.plan.Mounts
	mounts.Software = d.policy.Denied&HostSoftware == 0
	mounts.Anonymous = d.policy.Denied&HostDetails != 0 && d.plan.IsSandboxed()
	if !plan.Root.IsIsolated() {
		return nil
	}

	if plan.Sandbox.Level == wire.SandboxLandlock && !d.host.ScratchInMemory {
		mounts.SharedMemory = true
		plan.Sandbox.Gaps |= wire.GapSharedMemory
	}

	// The launcher checks a project's choice of packages only if it knows about the sandbox.
	if d.plan.IsSandboxed() && job.InPlace && !job.Sandbox {
		return &Refusal{Feature: HostSoftware, Cause: UnexpectedSandbox}
	}
	scriptMounts := strings.Join(job.ScriptBinds, ",")
	switch {
	case scriptMounts != "" && plan.Root.HasKernel():
		return &Refusal{Feature: ScriptMounts, Cause: NotInMachine}
	case scriptMounts != "" && d.plan.IsSandboxed():
		return &Refusal{Feature: ScriptMounts, Cause: NotInSandbox, Value: scriptMounts}
	}

	for _, text := range slices.Concat(job.ScriptBinds, job.Binds) {
		b, err := wire.ParseBind(text)
		switch {
		case err != nil:
			return err
		case plan.Root.HasKernel() && isHostPath(text):
			return &Refusal{Feature: HostPaths, Cause: NotInMachine}
		case !plan.Root.IsOwn() && b.Source != b.Target:
			return &Refusal{Feature: MovedPaths, Cause: NoNamespaces, Value: text}
		}
		mounts.Binds = append(mounts.Binds, b)
	}
	return nil
}

// chooseNetwork decides how the worker reaches other workers, shared ports and other hosts.
func (d *decision) chooseNetwork() error {
	job := d.job
	plan := &d.plan
	n := &d.plan.Network
	if job.Network == wire.NetworkHost && plan.Root.HasKernel() {
		return &Refusal{Feature: HostPeers, Cause: NotInMachine}
	}

	hasNamespaces := plan.Sandbox.Level.HasNamespaces()
	avoidsHost := d.policy.Denied&HostPeers != 0
	isShared := len(job.SharedPorts) > 0
	if job.Network != "" && job.Network != wire.NetworkHost {
		n.Kind = JobNetwork
		n.Namespaces = hasNamespaces || avoidsHost
		n.Closed = n.Namespaces && !job.AllowNetwork
	}

	switch {
	case n.Namespaces: // the namespaces decide what the worker reaches
	case isShared && !hasNamespaces && avoidsHost:
		return d.permit(HostPeers)
	case !d.plan.IsSandboxed():
		n.Unreachable = avoidsHost
	case job.AllowNetwork:
		if hasNamespaces && (plan.Sandbox.Level != wire.SandboxFull || !d.host.SocketScopes) {
			plan.Sandbox.Gaps |= wire.GapSockets // abstract Unix sockets belong to the network namespace
		}
	case job.Network == wire.NetworkHost && job.Sandbox:
		return &Refusal{Feature: HostPeers, Cause: NotInSandbox}
	case !hasNamespaces:
		d.filterSockets()
	case job.Network == wire.NetworkHost:
		return &Refusal{Feature: HostPeers, Cause: UnexpectedSandbox}
	case plan.Root.HasKernel(), job.Sweep && !isShared: // a virtual machine gets its ports through its agent
		n.Kind = NoNetwork
	default:
		*n = Network{Kind: PrivateNetwork, Namespaces: true, Closed: true, Required: isShared || (job.Channel && avoidsHost)}
	}
	return nil
}

// filterSockets chooses the network of a sandbox without namespaces, and records its gaps. Such a sandbox cannot tell
// one address from another.
func (d *decision) filterSockets() {
	job := d.job
	plan := &d.plan
	needsPorts := len(job.SharedPorts) > 0 && !plan.Root.HasKernel()

	switch {
	case job.Network != "" || (needsPorts && !d.host.PortRules):
		plan.Sandbox.Gaps |= wire.GapNetwork
	case needsPorts:
		plan.Network = Network{Kind: NoNetwork, Ports: job.SharedPorts}
		plan.Sandbox.Gaps |= wire.GapSharedPorts
	default:
		plan.Network.Kind = NoNetwork
	}
}
