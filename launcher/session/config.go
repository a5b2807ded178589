package session

import (
	"cmp"
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Config describes a session.
type Config struct {
	sites.Access
	workload.Settings

	// Record is the session's state directory, which includes the ledger of resources created at sites.
	// Its name is the name of the session. The caller closes Record and Events after the session.
	Record *record.Dir
	Events *record.Emitter
	Polls  *record.PollStore // caches the answers of queueing systems

	// Keys stores the secrets that another launcher needs to take over. If it is nil, the session cannot
	// be taken over.
	Keys *record.Keys
	// Resumed is the run of the sweep that this launcher takes over. Record and Keys are then those
	// of the previous launcher. It is empty for a new session.
	Resumed string

	Early *provision.EarlyLogins // logins that the session takes over; may be nil

	Leases Leases // Settings.Lease and the lease of agents, with their defaults
	Pilots Pilots

	Poll time.Duration // minimum interval between queries to a scheduler; 0 means the backend's default
}

// Pilots describes the pilots that a session asks its sites for.
type Pilots struct {
	Binary binary.Options // where to find the pilot binary; the session sets its Log
	Needs  sites.Needs    // determines the number and size of pilots where a site does not set them

	// Idle is how long a pilot waits for more work. If it is positive, jobs take turns on the pilots, and
	// a pilot that has exited is started again when there is work. Zero means that pilots exit with their
	// last job.
	Idle time.Duration
	// Grows lets sweeps add pilots; see [provision.Config].
	Grows bool
	// Dedicated means that the pilots are requested for one job, and that no other job runs on them.
	Dedicated bool
	// Stay makes pilots without an Idle time run until the session ends, because another job may follow.
	Stay bool
	// Walltime is the minimum wall time to request from queues. Zero means exactly the time that the
	// current jobs need.
	Walltime time.Duration
	// RequiredWalltime equals Walltime if the user has chosen that time. Otherwise it is zero.
	RequiredWalltime time.Duration

	OutSite string // see [provision.Deps].OutSite

	Programs   []string // programs that the job needs; a pilot exits unless all are on its PATH
	Paths      []string // paths that the job needs; a host gets no pilots if it lacks one that another host has
	JobNetwork bool     // pilots check that they can give a job a network of its own
	PackageDir string   // where pilots on this machine cache installed packages; empty disables that

	Placement host.Placement // a host gets no pilots if it cannot give the project this path

	Cloud *cloud.Account // the budget of all cloud sites; nil means no overall cap
}

// ProvisionConfig returns the provisioner's configuration as far as it is known before the session opens.
// A plan uses it to describe the same pilots that a session would start.
func (p *Pilots) ProvisionConfig(id wire.SessionID, settings workload.Settings, leases Leases) provision.Config {
	settings.Lease = leases.Worker
	return provision.Config{
		Settings:   settings,
		Session:    id,
		Needs:      p.Needs,
		HostLease:  leases.Host,
		AgentLease: leases.Agent,
		Idle:       p.Idle,
		Grows:      p.Grows,
		Stay:       p.Stay,
		Boot:       boot.Record{Programs: p.Programs, JobNetwork: p.JobNetwork},
		Paths:      p.Paths,
		Placement:  p.Placement,
		PackageDir: p.PackageDir,
	}
}

// Jobs receives everything that concerns the jobs of a session. Its methods are called concurrently.
type Jobs interface {
	// Receiver receives all events of the launcher's node, and collects results.
	agent.Receiver

	// Effects is called with the actions that the launcher's node requests, such as preparing the
	// inputs of tasks. It runs on the node's event loop and must not block.
	Effects(context.Context, *agent.Agent, core.Effects)

	// Rerouted reports that there is a better path to a node.
	Rerouted(wire.NodeID)

	// Tick is called once a second.
	Tick()
}

// Streams are the handlers of the streams that pilots and hubs open for jobs. No stream arrives
// before the first site is added.
type Streams = map[wire.StreamKind]transport.Handler

// defaultLease is how long a launcher that is awake waits for its sites, and how long the workers of guests, clouds and
// this machine keep running without it. It covers a night.
const defaultLease = 16 * time.Hour

// Leases are the times for which the processes at the sites keep running without contact to the launcher.
type Leases struct {
	Worker time.Duration // how long workers run without the launcher, unless their site has another lease
	Host   time.Duration // replaces Worker at hosts and clusters; zero if the user has chosen Worker
	Agent  time.Duration // how long hubs and idle pilots run without the launcher
}

// NewLeases returns leases with the defaults in place of zero. Walltime is the time limit of the workers, or zero.
func NewLeases(worker, agent, walltime time.Duration) Leases {
	l := Leases{Worker: worker}
	if worker == 0 {
		l.Worker = defaultLease
		l.Host = provision.DefaultHostLease(walltime)
	}
	l.Agent = cmp.Or(agent, min(l.Worker, core.DefaultLease))
	return l
}

// At returns the lease of the workers at a site.
func (l Leases) At(site *sites.Site) time.Duration { return provision.LeaseAt(site, l.Worker, l.Host) }

// Range returns the shortest and the longest lease among l.Worker and the worker leases of the sites in
// list.
func (l Leases) Range(list []*sites.Site) (shortest, longest time.Duration) {
	shortest = l.Worker
	longest = l.Worker
	for _, site := range list {
		shortest = min(shortest, l.At(site))
		longest = max(longest, l.At(site))
	}
	return shortest, longest
}
