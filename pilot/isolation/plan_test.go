package isolation

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// variants has, for each independent part of a job, the ways in which it can differ from that of the zero job.
var variants = [][]func(*Job){
	{func(j *Job) { j.Sandbox = true }},
	{func(j *Job) { j.AllowNetwork = true }},
	{func(j *Job) { j.AllowShell = true }},
	{
		func(j *Job) { j.Binds = []string{"/data:ro"} },
		func(j *Job) { j.Binds = []string{"~/data:/data"} },
		func(j *Job) { j.Binds = []string{"./data:/data"} },
		func(j *Job) { j.ScriptBinds = []string{"/data"} },
	},
	{func(j *Job) { j.Image = wire.ImageContainer }, func(j *Job) { j.Image = wire.ImageMachine }, func(j *Job) { j.InPlace = true }},
	{
		func(j *Job) { j.Sweep = true },
		func(j *Job) { j.Channel = true },
		func(j *Job) { j.Network = wire.NetworkHost },
		func(j *Job) { j.Network = wire.NetworkJob },
		func(j *Job) {
			j.Network = wire.NetworkJob
			j.Once = true
		},
	},
	{func(j *Job) { j.SharedPorts = []uint16{80} }},
	{func(j *Job) { j.Submitted = true }},
	{func(j *Job) { j.GPUs = true }},
	{func(j *Job) { j.Memory = 2 << 30 }},
}

func allJobs() []Job {
	jobs := []Job{{}}
	for _, changes := range variants {
		for _, job := range slices.Clone(jobs) {
			for _, change := range changes {
				changed := job
				change(&changed)
				jobs = append(jobs, changed)
			}
		}
	}
	return jobs
}

var (
	limits = Limits{Memory: 1 << 30, Threads: 100}
	hosts  = []Host{
		HostWith(wire.SandboxFull),
		HostWith(wire.SandboxNamespaces),
		HostWith(wire.SandboxLandlock),
		HostWith(""),
		{Namespaces: true},
		{Sandbox: wire.Sandbox{Level: wire.SandboxFull}, Namespaces: true},
		{Sandbox: wire.Sandbox{Level: wire.SandboxLandlock, Gaps: wire.GapSignals}, ScratchInMemory: true},
	}
	policies = []Policy{
		{},
		AdministratorPolicy(),
		GuestPolicy(false, limits),
		GuestPolicy(true, limits),
		GuestPolicy(true, limits).With(AdministratorPolicy()),
	}
)

// An input is the arguments of one call of Decide.
type input struct {
	Job    Job
	Host   Host
	Policy Policy
}

func allInputs() iter.Seq[input] {
	return func(yield func(input) bool) {
		for _, job := range allJobs() {
			for _, host := range hosts {
				for _, policy := range policies {
					if !yield(input{job, host, policy}) {
						return
					}
				}
			}
		}
	}
}

// violation returns the first promise that a plan breaks, or "".
func violation(in input, p Plan) string {
	job := in.Job
	policy := in.Policy
	sandboxed := p.Sandbox.Level != ""
	isOwners := policy.Owner != User
	isOfHost := func(b wire.Bind) bool { return !b.InProject() }
	usesHostNetwork := p.Network.Kind == HostNetwork || (p.Network.Kind == JobNetwork && !p.Network.Closed)

	for _, promise := range []struct {
		applies, holds bool
		name           string
	}{
		{job.Sandbox || policy.Sandbox >= SandboxRequired, sandboxed, "a required sandbox exists"},
		{sandboxed, p.Sandbox.Level == in.Host.Sandbox.Level && p.Sandbox.Gaps&in.Host.Sandbox.Gaps == in.Host.Sandbox.Gaps, "a sandbox is the host's best"},
		{sandboxed, p.Root.IsIsolated() && p.ForHostPrograms().Root.IsIsolated() && p.Driver != Engine, "a sandbox confines every process"},
		{true, p.Root.IsImage() == (job.Image != "") && p.Root.HasKernel() == (p.Driver == Machine), "the image is the root"},
		{p.Driver == Native && p.Root.IsOwn(), in.Host.Namespaces, "a new root needs namespaces"},
		{p.Root.IsIsolated(), len(p.Mounts.Binds) == len(job.Binds)+len(job.ScriptBinds), "no bind is dropped"},
		{sandboxed, len(job.ScriptBinds) == 0 && (job.Sandbox || !job.InPlace), "a job's files choose no path of the host"},
		{(sandboxed && !job.AllowShell) || isOwners, p.NoShell != nil, "a shell needs consent"},
		{!isOwners && (!sandboxed || job.AllowShell), p.NoShell == nil, "the user's own shell works"},
		{sandboxed && !job.AllowNetwork && usesHostNetwork, p.Sandbox.Gaps&wire.GapNetwork != 0, "an open network is reported"},
		{sandboxed && !job.AllowNetwork && usesHostNetwork, !in.Host.Namespaces, "namespaces close the network"},
		{job.Network != "", p.Network.Kind == HostNetwork || p.Network.Kind == JobNetwork, "workers reach each other"},
		{len(job.SharedPorts) > 0 && p.Network.Kind == NoNetwork, len(p.Network.Ports) > 0 || p.Root.HasKernel(), "shared ports can be reached"},
		{isOwners, !slices.ContainsFunc(p.Mounts.Binds, isOfHost) && !job.AllowNetwork, "flags do not relax an owner's policy"},
		{policy.Sandbox == SandboxFull, p.Sandbox == wire.Sandbox{Level: wire.SandboxFull}, "a guest's sandbox has no gaps"},
		{policy.Owner == Guest, p.Limits == limits && job.Memory <= limits.Memory, "a guest's limits apply"},
		{policy.Owner == Guest, !p.Mounts.Software && p.Mounts.Anonymous == sandboxed && p.Driver == Native, "a guest shows only its system"},
		{policy.Owner == Guest && usesHostNetwork, !sandboxed && p.Network.Unreachable && len(job.SharedPorts) == 0, "a guest's network stays private"},
	} {
		if promise.applies && !promise.holds {
			return promise.name
		}
	}
	return ""
}

// Every combination of job, host and policy gets either a plan that keeps all promises, or a refusal. The golden file
// lists the refusals that can occur.
func TestAllCombinations(t *testing.T) {
	refusals := make(map[Refusal]bool)
	plans := 0
	for in := range allInputs() {
		plan, err := Decide(in.Job, in.Host, in.Policy)
		if refusal, ok := errors.AsType[*Refusal](err); ok {
			refusals[*refusal] = true
			continue
		}
		if err != nil {
			t.Fatalf("%+v: %v", in, err)
		}

		plans++
		if plan.NoShell != nil {
			refusals[*plan.NoShell] = true
		}
		if broken := violation(in, plan); broken != "" {
			t.Fatalf("%+v: the plan %+v breaks this promise: %s", in, plan, broken)
		}
	}
	t.Logf("%d of %d combinations have a plan", plans, len(allJobs())*len(hosts)*len(policies))

	var texts []string
	for refusal := range refusals {
		texts = append(texts, fmt.Sprint(&refusal))
	}
	slices.Sort(texts)
	golden.Check(t, "", strings.Join(texts, "\n"))
}

func TestPlans(t *testing.T) {
	full := wire.Sandbox{Level: wire.SandboxFull}
	own := Mounts{Software: true}
	noShell := &Refusal{Feature: Shells, Cause: NotInSandbox}

	for name, tt := range map[string]struct {
		input
		want Plan
	}{
		"plain": {input{}, Plan{Mounts: own}},
		"engine": {
			input{Job: Job{Image: wire.ImageContainer, Network: wire.NetworkJob}, Host: HostWith(wire.SandboxLandlock)},
			Plan{Driver: Engine, Root: ContainerRoot, Mounts: own, Network: Network{Kind: JobNetwork}},
		},
		"sandboxed sweep": {
			input{Job: Job{Sandbox: true, Sweep: true}, Host: HostWith(wire.SandboxFull)},
			Plan{Root: PrivateRoot, Mounts: own, Network: Network{Kind: NoNetwork}, Sandbox: full, NoShell: noShell},
		},
		"sandboxed machine": {
			input{Job: Job{Sandbox: true, Image: wire.ImageMachine, SharedPorts: []uint16{80}}, Host: HostWith(wire.SandboxFull)},
			Plan{Driver: Machine, Root: MachineRoot, Mounts: own, Network: Network{Kind: NoNetwork}, Sandbox: full, NoShell: noShell},
		},
		"shared port without namespaces": {
			input{Job: Job{Sandbox: true, AllowShell: true, SharedPorts: []uint16{80}}, Host: HostWith(wire.SandboxLandlock)},
			Plan{
				Root:    FilteredRoot,
				Mounts:  Mounts{Software: true, SharedMemory: true},
				Network: Network{Kind: NoNetwork, Ports: []uint16{80}},
				Sandbox: wire.Sandbox{Level: wire.SandboxLandlock, Gaps: wire.GapSharedMemory | wire.GapSharedPorts},
			},
		},
		"pool at a guest": {
			input{Job{Channel: true}, HostWith(wire.SandboxFull), GuestPolicy(false, limits)},
			Plan{
				Root:    PrivateRoot,
				Mounts:  Mounts{Anonymous: true},
				Network: Network{Kind: PrivateNetwork, Namespaces: true, Closed: true, Required: true},
				Sandbox: full,
				Limits:  limits,
				NoShell: &Refusal{Feature: Shells, Cause: DeniedByOwner, Owner: Guest},
			},
		},
	} {
		got, err := Decide(tt.Job, tt.Host, tt.Policy)
		if diff := cmp.Diff(tt.want, got); err != nil || diff != "" {
			t.Errorf("%s: got the error %v and (-want +got):\n%s", name, err, diff)
		}
	}
}
