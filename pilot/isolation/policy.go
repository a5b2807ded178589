package isolation

// A Policy holds the rules of a host's owner. No flag of a job can relax them. The zero Policy is that of the user's
// own account, and allows everything.
type Policy struct {
	Owner   Owner
	Sandbox Requirement
	Denied  Feature
	Limits  Limits
}

// An Owner identifies the source of a policy, so that a refusal can name it.
type Owner uint8

// The owners.
const (
	User          Owner = iota
	Administrator       // see package policy
	Guest               // the owner of a machine that was added with "zorilla join"
)

// A Requirement says which sandbox the workers of all jobs must have.
type Requirement uint8

// The requirements, from the weakest to the strongest.
const (
	SandboxOptional  Requirement = iota // only if the job asks for one
	SandboxPreferred                    // the host's best, if it has one
	SandboxRequired                     // the host's best
	SandboxFull                         // the level full, without gaps
)

// A Feature is something that a job may need from its host. Features can be combined into a set with "|".
type Feature uint32

// The features.
const (
	HostPaths        Feature = 1 << iota // --bind of a path of the host
	MovedPaths                           // --bind with a target that differs from the source
	ScriptMounts                         // --container-mounts in a job script
	Internet                             // --allow-network
	Shells                               // zorilla shell
	HostPeers                            // other workers or shared ports on the host's network
	RemoteCommands                       // see [Job.Once]
	HostSoftware                         // software outside the system's directories
	HostDetails                          // see [Mounts.Anonymous]
	HostLinks                            // symbolic links in the host's directories; see [Job.Submitted]
	Machines                             // virtual machines
	UnconfinedImages                     // a container image without a sandbox
	SandboxedImages                      // a container image in a sandbox
	WeakSandbox                          // a sandbox below the level full
	GPUs
	Memory
)

// openings are the features with which a user opens a sandbox.
const openings = HostPaths | ScriptMounts | Internet | Shells

// AdministratorPolicy returns the policy of an administrator who requires a sandbox.
func AdministratorPolicy() Policy {
	return Policy{Owner: Administrator, Sandbox: SandboxRequired, Denied: openings}
}

// GuestPolicy returns the policy of a guest. With trust, its owner accepts a weaker sandbox, or none.
func GuestPolicy(trust bool, limits Limits) Policy {
	p := Policy{
		Owner:   Guest,
		Sandbox: SandboxFull,
		Denied:  openings | HostPeers | RemoteCommands | HostSoftware | HostDetails | HostLinks | Machines | UnconfinedImages,
		Limits:  limits,
	}
	if trust {
		p.Sandbox = SandboxPreferred
	}
	return p
}

// With returns a policy that has the rules of both p and other. Refusals name the owner of p, unless that is the user.
func (p Policy) With(other Policy) Policy {
	if p.Owner == User {
		p.Owner = other.Owner
	}
	if p.Limits == (Limits{}) {
		p.Limits = other.Limits
	}
	p.Sandbox = max(p.Sandbox, other.Sandbox)
	p.Denied |= other.Denied
	return p
}
