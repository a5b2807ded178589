package provision

import (
	"context"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Config holds the settings that apply to all sites of a [Provisioner].
type Config struct {
	// Settings are those of the session. Their Lease must not be zero.
	workload.Settings

	Session wire.SessionID

	// Needs determines the number and size of pilots where a site's configuration does not set them.
	Needs sites.Needs

	// HostLease replaces Lease at hosts and clusters, unless it is zero; see [LeaseAt].
	HostLease time.Duration
	// AgentLease is how long hubs, idle pilots and their files last without the launcher.
	AgentLease time.Duration

	// Idle is how long a pilot waits for more work. A pilot that has left after this time is
	// started again when there is work. With zero, a pilot leaves as soon as its work is done.
	Idle time.Duration
	// Grows lets sweeps add pilots to those of Needs, which must be for one worker; see [Site.Enlarges].
	Grows bool
	// Stay makes pilots without an Idle time run until the session ends.
	Stay bool

	// Poll is the minimum time between two queries to a scheduler. Zero selects the backend's default.
	Poll time.Duration

	// Boot is the template for the startup settings of all hubs and pilots. The provisioner adds the other
	// settings of Config and those of the site and the host, and passes on the rest unchanged.
	Boot boot.Record

	// Paths lists the paths in the command that do not exist on this machine. A host gets no pilots if it
	// lacks one of them that another host has.
	Paths []string
	// Placement excludes the hosts that cannot give the project its path on this machine.
	Placement host.Placement

	Socket     string // the launcher's Unix socket, which pilots on this machine dial
	Loans      string // see [boot.Record].Loans
	BinaryName string // the secret name under which hubs serve the pilot binary
	PackageDir string // where installed packages are cached on this machine; empty disables caching
}

// Deps are the services that a [Provisioner] uses. All are required unless stated otherwise.
type Deps struct {
	Demand   Demand
	Observer Observer
	Node     Node
	Signer   Signer
	Links    Links
	Hubs     Hubs
	Binaries Binaries

	// Uptime is a clock that also runs while this machine sleeps.
	Uptime func() mono.Instant

	// Rerouted is called when the launcher has established a faster connection to a pilot.
	Rerouted func(wire.NodeID)

	// DeleteStored deletes the copies of stored results at a site. It is called before a cleanup that keeps results.
	DeleteStored func(ctx context.Context, site string)

	Login  gat.SiteConfig // the template for all logins, without a site's name and URLs
	Early  *EarlyLogins   // logins that the sites take over; may be nil
	Cloud  *cloud.Account // the budget that all cloud sites share
	Log    *slog.Logger
	Events *record.Emitter
	Run    *record.Dir
	Polls  *record.PollStore

	// Keys stores join tokens, so that another launcher can take over. It may be nil.
	Keys *record.Keys

	// Earlier describes, by site name, the resources of a previous launcher of the session. It is nil
	// unless this launcher has taken over.
	Earlier map[string]*record.EarlierSite

	// OnlyCollects is set if the job that is taken over has ended. Only OutSite and the sites in Earlier are then used.
	OnlyCollects bool

	// OutSite is the site with the output directory of the job that is taken over, if that is not on this machine.
	OutSite string
}

// Demand reports the total needs of a session's jobs. Its methods must not block.
type Demand interface {
	// Over reports whether no job is left and none will follow. It is called with a site's mutex held, so
	// it must not take a lock.
	Over() bool

	// Workload summarizes the current jobs.
	Workload() Workload

	// Loads describes the jobs that may get new pilots at a site, oldest first.
	Loads(site string) []Load

	// StopEnlarging records why a site adds no more pilots for a sweep. Its [Load] then has no MayEnlarge.
	StopEnlarging(site string, sweep wire.JobID, why error)

	// Wants reports whether there is work for more pilots of a site, and how many of the
	// site's running pilots end too soon for that work.
	Wants(now time.Time, site string) (wanted bool, ending int)

	// Short reports whether more workers are wanted than fit on the running pilots, by the jobs that may
	// run at a site. The channel is closed when the answer may have changed.
	Short(site string) (bool, <-chan struct{})

	// Unpaid returns the capacity that the jobs which may run at a cloud site get from sites that cost
	// nothing. It also returns the jobs for which no instances must be rented there.
	Unpaid(site string) (demand budget.Demand, unfit []wire.JobID)

	// NeedsHubs reports whether a hub of a site has the only copy of a checkpoint, which is being downloaded.
	NeedsHubs(site string) bool
}

// A Workload summarizes all the jobs that pilots are needed for. Its fields are minima and maxima over those jobs.
type Workload struct {
	Jobs     int           // the number of jobs
	MinCores int           // the cores of the smallest worker; 0 means one slot
	Walltime time.Duration // how long the longest worker needs a pilot; 0 means unknown

	// SoftWalltime allows a pilot's batch job to request less than Walltime if the queue's time limit is
	// lower.
	SoftWalltime bool
	// Required is the longest wall time that the user has asked for. With SoftWalltime, only this time is a
	// reason to leave the default queue.
	Required time.Duration

	// OnlySweep is set if the session exists for one sweep, and that has begun. Unplaced is then the number of
	// its remaining tasks that could run now, but have no worker.
	OnlySweep bool
	Unplaced  int
	Left      int // with OnlySweep: the tasks that have not ended
	Waiting   int // those of them that exceed the number of workers, whether or not they could run now
}

// A Load is the demand of one job. For Unplaced and Waiting, see [Workload].
type Load struct {
	Job      wire.JobID
	Needs    sites.Needs
	Unplaced int
	Waiting  int
}

// An Observer is notified of changes in the supply of pilots. No site's lock is held during a call.
type Observer interface {
	// Expect announces a site for which it is not yet known whether it has a scheduler. The returned
	// function is called after SiteAdded for that site.
	Expect() (added func())

	// SiteAdded reports a new site before it starts pilots.
	SiteAdded(*Site)

	// Changed reports that the result of [Site.MayGrow] or [Site.Failure] may have changed.
	Changed()

	// Lasts reports the wall time of a pilot that has just joined, and the longest wall time
	// that its site allows. Zero means unknown.
	Lasts(now time.Time, p wire.Peer, walltime, longest time.Duration)
}

// Node runs functions on the goroutine that owns the launcher's node in the overlay network.
type Node interface {
	// Do schedules f and returns.
	Do(f func(now mono.Instant, n *core.Node))

	// Call returns when f has run. It returns an error if ctx or the loop ends first.
	Call(ctx context.Context, f func(now mono.Instant, n *core.Node)) error
}

// Signer stores the tokens that hubs and pilots present to the launcher in order to join. See [ca.Signer].
type Signer interface {
	AddToken(ca.Token) error
	Withdraw(name string)
	Revoke(name string)
}

// Links turns connections to hubs and pilots into links of the overlay network. See [transport.Endpoint].
type Links interface {
	Connect(ctx context.Context, conn io.ReadWriteCloser, kind transport.CarrierKind, o transport.Options) (transport.Peer, error)
	OfferAdmission(ctx context.Context, hub wire.NodeID) error
}

// Hubs sends the requests that hubs accept only from a launcher. See [HubClient].
type Hubs interface {
	Dial(ctx context.Context, hub wire.NodeID, address string) (net.Conn, error)
	Listen(ctx context.Context, hub wire.NodeID, want wire.Listen) (address string, err error)
	Grow(ctx context.Context, hub wire.NodeID, order *wire.GrowOrder) (*wire.Grown, error)
	Log(ctx context.Context, node wire.NodeID) ([]byte, error)
}

// Binaries supplies the pilot binary for each platform. See [binary.Finder].
type Binaries interface {
	Prefetch(platform string)
	Find(ctx context.Context, platform string) (*binary.Binary, error)
	Local(ctx context.Context, dir string) (path string, err error)
}

var (
	_ Signer   = (*ca.Signer)(nil)
	_ Links    = (*transport.Endpoint)(nil)
	_ Hubs     = HubClient{}
	_ Binaries = (*binary.Finder)(nil)
)
