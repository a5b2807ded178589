package core

import (
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub or a pilot may leave when no announced job needs its site.

// openJobs counts the announced jobs by their need for this node's site.
type openJobs struct {
	all     int // jobs that may need it: all but those that a manager has finished or given enough workers
	wanting int // jobs whose manager wants more workers now, or runs on this pilot's instance
	running int // gangs whose manager may want a replacement later
}

func (js *jobs) countOpenJobs() (c openJobs) {
	for _, ad := range js.overlay.Board.All() {
		switch {
		case ad.Mandate == nil: // the launcher manages the job
			c.all++
		case ad.Open > 0 || js.isPilotBeside(ad.Primary):
			c.all++
			c.wanting++
		case ad.Running:
			c.all++
			c.running++
		}
	}
	return c
}

// isPilotBeside reports whether this node is a pilot on the instance of a manager; see [hosting.sharesInstance].
func (js *jobs) isPilotBeside(manager wire.NodeID) bool {
	return js.overlay.Config.Role == wire.RolePilot && js.hosting.sharesInstance(manager)
}
