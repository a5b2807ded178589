package provision

import (
	"context"
	"iter"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A driver starts and ends the pilots of one site. The site's [kind] creates it.
type driver interface {
	lifecycle
	pilotTracker
}

// A lifecycle controls the supply of pilots at a site.
type lifecycle interface {
	// deploy starts pilots or requests them. They may join after it has returned.
	deploy(ctx context.Context) error

	// nudge notifies the driver that the demand or the site's hub has changed. It does not block.
	nudge()

	// stop notifies the driver that the site has failed. The driver then starts no more pilots.
	stop(err error)

	// mayGrow reports whether more pilots may still join. The caller holds the site's lock.
	mayGrow() bool

	// finish ends all hubs and pilots and removes the site's resources. If failed is set, it may first
	// fetch their logs.
	finish(ctx context.Context, failed bool)
}

// A pilotTracker tracks the pilots of a site. When one of its methods returns, the driver's mayGrow
// already reflects the change.
type pilotTracker interface {
	pilotUp(p wire.Peer)

	// pilotDown handles a pilot that has left. It replaces the pilot while there is work.
	pilotDown(p wire.Peer, reason wire.Reason)

	// watchPilot yields the status of a pilot's batch job or process, as [gat.Site.Watch] does.
	watchPilot(ctx context.Context, p wire.Peer) iter.Seq2[gat.JobStatus, error]

	// pilotDenied handles a pilot whose host forbids it or cannot run the job.
	pilotDenied(p wire.Peer, err error)

	// hostName returns the name of a pilot's host, which is empty for the login host. It also
	// reports whether finish cleans that host.
	hostName(p wire.Peer) (name string, cleaned bool)

	// capacity returns how many workers fit on the site's pilots if the sites file gives no size.
	// The function fit returns the number of workers for a number of cores.
	capacity(fit func(cores int) int) (workers int, known bool)
}
