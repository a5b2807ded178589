package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// isolationReference returns the guide's table of the features that each kind of isolation allows.
func isolationReference() string {
	type job = isolation.Job
	full := isolation.HostWith(wire.SandboxFull)
	restricted := isolation.HostWith(wire.SandboxLandlock)
	modes := []struct {
		name   string
		job    job
		host   isolation.Host
		policy isolation.Policy
	}{
		{name: "sandbox", job: job{Sandbox: true}, host: full},
		{name: "level `landlock`", job: job{Sandbox: true}, host: restricted},
		{name: "container", job: job{Image: wire.ImageContainer}, host: full},
		{name: "host's engine", job: job{Image: wire.ImageContainer}, host: restricted},
		{name: "virtual machine", job: job{Image: wire.ImageMachine}, host: full},
		{name: "administrator's sandbox", job: job{Sandbox: true}, host: full, policy: isolation.AdministratorPolicy()},
		{name: "guest", host: full, policy: isolation.GuestPolicy(false, isolation.Limits{})},
	}
	const shell = "`zorilla shell`"
	features := []struct {
		name string
		add  func(*job)
	}{
		{"sweep", func(j *job) { j.Sweep = true }},
		{"several workers", func(j *job) { j.Network = wire.NetworkJob }},
		{"MPI", func(j *job) {
			j.Network = wire.NetworkJob
			j.Once = true
		}},
		{"`--network host`", func(j *job) { j.Network = wire.NetworkHost }},
		{"`--share`", func(j *job) { j.SharedPorts = []uint16{8000} }},
		{"`--gpus`", func(j *job) { j.GPUs = true }},
		{"`--bind /PATH`", func(j *job) { j.Binds = []string{"/data"} }},
		{"`--bind /PATH:/TARGET`", func(j *job) { j.Binds = []string{"/scratch:/data"} }},
		{"`--bind ./DIR:/TARGET`", func(j *job) { j.Binds = []string{"./data:/data"} }},
		{"`#SBATCH --container-mounts`", func(j *job) { j.ScriptBinds = []string{"/data"} }},
		{"`--allow-network`", func(j *job) { j.AllowNetwork = true }},
		{shell, func(*job) {}},
		{"a container in a sandbox", func(j *job) {
			j.Image = wire.ImageContainer
			j.Sandbox = true
		}},
		{"a virtual machine in a sandbox", func(j *job) {
			j.Image = wire.ImageMachine
			j.Sandbox = true
		}},
	}
	// consents are the flags that a user can add if a sandbox refuses a feature by default.
	consents := map[isolation.Feature]string{
		isolation.HostPeers:    "`--allow-network`",
		isolation.Shells:       "`--allow-shell`",
		isolation.ScriptMounts: "`--bind`",
	}

	var b strings.Builder
	b.WriteString("\n| |")
	for _, mode := range modes {
		fmt.Fprintf(&b, " %s |", mode.name)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(modes)) + "\n")

	for _, feature := range features {
		fmt.Fprintf(&b, "| %s |", feature.name)
		for _, mode := range modes {
			j := mode.job
			feature.add(&j)
			plan, err := isolation.Decide(j, mode.host, mode.policy)
			refusal, _ := errors.AsType[*isolation.Refusal](err)
			if feature.name == shell {
				refusal = plan.NoShell
			}

			cell := "no"
			switch {
			case mode.job.Image != "" && j.Image != mode.job.Image:
				cell = "-"
			case err == nil && refusal == nil:
				cell = "yes"
			case refusal != nil && refusal.Cause == isolation.NotInSandbox && mode.policy.Owner == isolation.User:
				cell = "with " + consents[refusal.Feature]
			}
			fmt.Fprintf(&b, " %s |", cell)
		}
		b.WriteString("\n")
	}
	return b.String()
}
