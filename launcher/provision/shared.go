package provision

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
)

// Shared is what the sites of a session have in common. All is set before the first site is
// made, and stays as it is.
type Shared struct {
	ID       wire.SessionID
	Sites    []*sites.Site // all of the session
	Lease    time.Duration // of workers, where a site names none
	Patience time.Duration // the lease of everything else
	Poll     time.Duration // how often a queueing system is asked at most; 0 means what its backend says
	Verbose  bool          // agents log more, and their logs come here when something went wrong
	OneJob   bool          // pilots leave with the job; else they stay for the next one
	Idle     time.Duration // for so long

	// Programs are what workers need on their PATH: a pilot without one of them is none.
	Programs   []string
	JobNetwork bool         // a job may need a network of its own
	Survey     *host.Survey // of paths that only some sites may have

	Sweep bool // the workers run tasks

	Jobs    wanted
	Cloud   *cloud.Account
	Life    context.Context // of the network: ends last
	Work    context.Context // of bringing things up: ends when the last job has
	Deploys *sync.WaitGroup // what brings things up

	Gat    gat.SiteConfig // of every site, but for what is its own
	Log    *slog.Logger
	Events *record.Emitter
	Run    *record.Dir
	Polls  *record.PollStore

	Pin      string // of the session's CA
	Signer   *ca.Signer
	Agent    *agent.Agent // this node
	Endpoint *transport.Endpoint
	Socket   string            // of this node, for the pilots on this machine
	Moved    func(wire.NodeID) // told of nodes that have a better path to this one now
	Pilots   *binary.Finder
	Program  string // the name by which hubs give theirs to compute nodes

	Installed string // where packages of jobs stay on this machine; empty: nowhere

	Keys    *record.Keys                 // takes the tokens; may be nil
	Earlier map[string]*record.SavedSite // by name; nil unless this launcher has taken over

	made []*Site // the sites, in the order of their numbers; complete before the first is brought up
}

// wanted is all that sites know of the session's jobs: how much they want, all together.
type wanted interface {
	// Changed says that a site has less or more to offer. It ends jobs that no longer fit.
	Changed()

	// Short reports whether more workers are wanted than fit, and gives a channel that is
	// closed when that may have changed.
	Short() (bool, <-chan struct{})

	Unpaid() budget.Demand                      // what sites give that cost nothing
	Over() bool                                 // nobody wants anything any more; takes no lock
	Full() bool                                 // the jobs have all workers that they want
	GaveUp() bool                               // a job was ended because it could not be had
	Cores() int                                 // that the smallest worker needs; 0 means one slot
	Walltime() time.Duration                    // for which the longest worker needs a pilot; 0 means that it is not known
	PilotOf(site string) (p wire.Peer, up bool) // one that is up
	FreeText(o wire.Offer, sweep bool) string

	// These are for sessions that stay: see package supply.
	Wants(now time.Time, site string) (wanted bool, ending int)
	Lasts(now time.Time, p wire.Peer, walltime, longest time.Duration)
	Unused() bool
}
