package provision

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A driver starts and ends the pilots of one site. Its [kind] creates it.
type driver interface {
	// deploy starts pilots, or asks for them. They may come later.
	deploy(ctx context.Context) error

	// drain ends the pilots that cleaning the site's hosts would not end.
	drain(ctx context.Context) error

	// mayGrow reports whether more pilots may still come up. The site's lock is held.
	mayGrow() bool

	// room returns how many workers fit on the site's pilots where the sites file does not
	// say. Fit gives the workers for a number of cores.
	room(fit func(cores int) int) (workers int, known bool)

	// hostOf returns the name of a pilot's host, empty for the host that is logged in to,
	// and whether [Site.Finish] cleans that host.
	hostOf(p wire.Peer) (name string, cleaned bool)

	// nudge says that the jobs' demand or the site's hub has changed. It does not wait.
	nudge()

	// These take what happened to pilots. MayGrow is up to date when they return.
	pilotUp(p wire.Peer)
	pilotDown(p wire.Peer, reason wire.Reason) // the kind replaces it while there is work
	pilotDenied(p wire.Peer, err error)        // its host does not allow it, or cannot run the job
	giveUp(err error)                          // no more pilots will come
}
