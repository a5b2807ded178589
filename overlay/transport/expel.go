package transport

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// expelDelay is how long the connections of an expelled node stay open, so that the launcher's last message
// can tell it why.
const expelDelay = time.Second

var errExpelled = fmt.Errorf("%w: the guest was revoked, or has joined again as another node", ca.ErrUntrusted)

// Expel makes the endpoint refuse all new connections and streams of the expelled nodes. It closes their
// connections a second later, and with them the streams that it relays for those nodes. Each expulsion
// replaces the previous one for its site.
func (e *Endpoint) Expel(list []wire.Expulsion) {
	e.mu.Lock()
	for _, x := range list {
		e.validNodes[x.Site] = x.Except
	}
	e.mu.Unlock()
	e.spawn(func() {
		select {
		case <-time.After(expelDelay):
			e.closeExpelled()
		case <-e.ctx.Done():
		}
	})
}

func (e *Endpoint) closeExpelled() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for c := range e.carriers {
		if e.isExpelledLocked(c.peer) {
			c.close(errExpelled)
		}
	}
}

func (e *Endpoint) isExpelled(p Peer) bool {
	if !wire.IsGuest(p.Site) {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.isExpelledLocked(p)
}

func (e *Endpoint) isExpelledLocked(p Peer) bool {
	valid, ok := e.validNodes[p.Site]
	return ok && valid != p.ID
}
