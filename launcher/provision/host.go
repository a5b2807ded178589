package provision

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A siteHost is one host's part in a session. It starts the agents there, stays connected to
// them, and cleans up after them.
type siteHost struct {
	*host.Host
	r      *Site
	upkeep upkeep

	upWithHub bool // the site counts as up once the hub here has joined
	bulk      bool // pilots here listen on sockets for bulk data that bypasses the hub

	rental   context.Context // of an instance: it ends with that; nil for other hosts
	walltime time.Duration   // of its pilot

	publish []string   // files in which a hub there is to say where it listens
	store   *host.Host // for a head node, where else something is for the compute nodes; may be nil

	hubs  []string    // addresses that pilots here join at; none means that they are called
	token *wire.Token // what they join by
	hub   wire.NodeID // the hub here, once it is part of the session

	// The site's lock guards these.
	listening   []string // where pilots on other hosts call the hub here, HOST:PORT
	agents      int      // started here, ever
	pilots      int      // pilots among them
	seen        int      // cores, once a pilot is started here; -1 when they are not known
	restarts    int      // pilots started in the place of dead ones
	hubRestarts int
	restores    int       // how often it was prepared again
	forgiven    time.Time // when these three were set to 0

	restoring sync.Mutex // held while it is prepared again
	restored  int        // how many pilots of the site had joined by the last time

	hubSought            atomic.Bool  // that of an earlier launcher
	hubStarted, hubEnded atomic.Int32 // numbers of the newest hub here, and of one whose process has ended

	direct  map[string]bool // sockets of pilots that this node is connected to past the hub
	bridges atomic.Int32    // for single bulk streams
}

// life ends when the agents here need no more watching.
func (h *siteHost) life() context.Context { return cmp.Or(h.rental, h.r.p.life) }

// upkeep is how the launcher looks after a host that it has prepared.
type upkeep interface {
	// equipped reports whether the session's directory and the pilot binary are there.
	equipped(ctx context.Context, h *siteHost) (bool, error)

	// restore prepares the host again if they are gone.
	restore(ctx context.Context, h *siteHost) error

	// halt ends processes that would not leave by themselves. It reports whether the host
	// is known to be clean, so that no script has to look.
	halt(ctx context.Context, h *siteHost) (clean bool, err error)
}

// An installSite is a site as its installer sees it.
type installSite struct{ *Site }

func (s installSite) Patience() time.Duration      { return s.patience() }
func (s installSite) State(state record.SiteState) { s.state(state) }
func (s installSite) Sent(bytes int)               { s.moved(bytes, 0) }

func (s installSite) AtLogin() (hub, pilots bool) { return s.traits.Hub, s.traits.LoginRunsPilots }

func (s installSite) Answered(platform string) {
	s.heard()
	s.change(func(c *record.SiteChanged) { c.Platform = platform })
}

func (s installSite) Retry(ctx context.Context, h *host.Host, what string, do func() error) error {
	return s.retry(ctx, h, what, do)
}
