package provision

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A kind is what differs between sites: how pilots get there, and how they go.
type kind interface {
	// deploy brings up what the site is asked for. Of some kinds pilots come only later.
	deploy(ctx context.Context) error

	// mayGrow reports whether more pilots may still come up. The site's lock is held.
	mayGrow() bool

	// nudge says that the jobs' demand or the site's hub has changed. It does not wait.
	nudge()

	// These take what happened to pilots. MayGrow is up to date when they return.
	pilotUp(p wire.Peer)
	pilotDown(p wire.Peer, reason string) // the kind replaces it while there is work
	pilotDenied(err error)                // its host does not allow it, or cannot run the job
	giveUp(err error)                     // no more pilots will come

	// drain ends the pilots that cleaning the site's hosts would not end.
	drain(ctx context.Context) error

	// room returns how many workers fit on the site's pilots where the sites file does not say,
	// by how many fit on so many cores. Known is not set where nobody can tell.
	room(fit func(cores int) int) (workers int, known bool)

	// restore prepares a host again if what was put there is gone.
	restore(ctx context.Context, h *siteHost) error

	// equipped reports whether what was put on a host is there.
	equipped(ctx context.Context, h *siteHost) (bool, error)

	// halt ends what has no agent yet that leaves by itself, and reports whether nothing is
	// left on the host, so that it need not be looked at.
	halt(ctx context.Context, h *siteHost) (clean bool, err error)
}

// kindOf returns the kind of a site.
func kindOf(r *Site) kind {
	switch {
	case r.site.Local():
		return localSite{hostsSite{r}}
	case r.site.Batch():
		return newQueueSite(r)
	}
	return hostsSite{r}
}

var (
	_ kind = localSite{}
	_ kind = hostsSite{}
	_ kind = (*queueSite)(nil)
)
