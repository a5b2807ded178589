package isolation

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A Refusal is the reason why a job cannot have a feature on a host.
type Refusal struct {
	Feature Feature // a single feature; zero for [NoSandbox]
	Cause   Cause
	Owner   Owner // for [DeniedByOwner]

	Value         string // the value of the flag or directive, or why the host has no sandbox
	Wanted, Limit int64  // bytes, for [Memory]
}

// A Cause says what prevents a feature.
type Cause uint8

// The causes.
const (
	DeniedByOwner     Cause = iota + 1
	NotInSandbox            // the user has not opened the sandbox
	UnexpectedSandbox       // the launcher has prepared the job without knowing that it gets a sandbox
	NotInMachine            // a virtual machine cannot provide the feature
	NoNamespaces            // the host forbids user namespaces
	NoSandbox               // the host has no sandbox at all
)

var featureNames = map[Feature]string{
	HostPaths:        "--bind",
	MovedPaths:       "--bind SOURCE:TARGET",
	ScriptMounts:     "--container-mounts",
	Internet:         "--allow-network",
	Shells:           "zorilla shell",
	HostPeers:        "the host's network",
	RemoteCommands:   "MPI, --once, or job scripts for several hosts",
	HostSoftware:     "packages that are used in place",
	HostDetails:      "the details of the host",
	HostLinks:        "zorilla slurm without a sandbox that has namespaces",
	Machines:         "virtual machines",
	UnconfinedImages: "images without a sandbox",
	SandboxedImages:  "an image in a sandbox",
	WeakSandbox:      "jobs without the sandbox level full, which its host cannot provide",
	GPUs:             "GPUs",
	Memory:           "that much memory",
}

// String returns the name by which users know a single feature.
func (f Feature) String() string { return featureNames[f] }

// Error returns the problem, followed by a hint if the user can fix it.
func (r *Refusal) Error() string {
	if advice := r.advice(); advice != "" {
		return hint.Add(r.problem(), advice)
	}
	return r.problem()
}

func (r *Refusal) problem() string {
	switch r.Cause {
	case NotInSandbox:
		return fmt.Sprintf("a sandbox does not allow %v by default", r.Feature)
	case UnexpectedSandbox:
		return fmt.Sprintf("this host requires a sandbox, but the job was prepared for %v", r.Feature)
	case NotInMachine:
		return fmt.Sprintf("a virtual machine cannot use %v", r.Feature)
	case NoNamespaces:
		return fmt.Sprintf("this host forbids user namespaces, so it cannot provide %v", r.Feature)
	case NoSandbox:
		return strings.TrimSuffix("this host cannot run a sandbox: "+r.Value, ": ")
	}

	switch {
	case r.Feature == Memory:
		return fmt.Sprintf("the worker asks for %s of memory, but the guest's limit is %s", bytesize.Format(r.Wanted), bytesize.Format(r.Limit))
	case r.Owner == Guest:
		return fmt.Sprintf("a guest does not allow %v", r.Feature)
	}
	return fmt.Sprintf("the host's administrator requires a sandbox, and does not allow %v", r.Feature)
}

func (r *Refusal) advice() string {
	type key struct {
		Cause
		Feature
	}
	const copyFiles = "to read files of the site, use --input SITE:/PATH"

	switch (key{r.Cause, r.Feature}) {
	case key{DeniedByOwner, Shells}:
		return "choose a worker at another site, or follow its files with --live"
	case key{DeniedByOwner, HostPaths}, key{DeniedByOwner, ScriptMounts}, key{NotInMachine, HostPaths}, key{NotInMachine, ScriptMounts}:
		return "remove it; " + copyFiles
	case key{DeniedByOwner, Internet}:
		return "remove it; to reach a server on your machine, use --share PORT"
	case key{NotInSandbox, Shells}:
		return "run the job with --allow-shell; the job can then control the shell and write to your terminal"
	case key{NotInSandbox, ScriptMounts}:
		return "if you trust the script with these paths, add --bind " + strings.ReplaceAll(r.Value, ",", " --bind ")
	case key{NotInSandbox, HostPeers}:
		return "remove --network host, or add --allow-network"
	case key{UnexpectedSandbox, HostPeers}, key{UnexpectedSandbox, HostSoftware}:
		return "add --sandbox"
	case key{NotInMachine, HostPeers}:
		return "remove --network host; the workers reach each other as worker-0, worker-1 and so on"
	case key{NotInMachine, GPUs}:
		return "remove --gpus, or use a container image"
	case key{NoNamespaces, MovedPaths}:
		if !isHostPath(r.Value) {
			return "remove --bind " + r.Value + ", and use the relative path in the command"
		}
		return "remove the target from --bind " + r.Value + ", and use the path as it is"
	case key{NoNamespaces, SandboxedImages}:
		return "without a sandbox, the image can run with the host's container engine"
	case key{NoSandbox, 0}:
		return "use a host with user namespaces or with Landlock (Linux 5.13); zorilla sites check shows which have them"
	}
	return ""
}
