package transport

import (
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// expelDelay is how long the connections of an expelled node stay open, so that the launcher's last message
// can tell it why.
const expelDelay = time.Second

var errExpelled = fmt.Errorf("%w: the guest was revoked, or has joined again as another node", ca.ErrUntrusted)

// expulsions records which nodes of guests are no longer trusted. The zero value is empty. It is safe for
// concurrent use.
type expulsions struct {
	mu    sync.Mutex
	valid map[string]wire.NodeID // by site: the only node that a guest with an expulsion may use
}

// add records expulsions. Each replaces the previous one for its site.
func (e *expulsions) add(list []wire.Expulsion) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.valid == nil {
		e.valid = make(map[string]wire.NodeID)
	}
	for _, x := range list {
		e.valid[x.Site] = x.Except
	}
}

// has reports whether p is expelled.
func (e *expulsions) has(p Peer) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	valid, ok := e.valid[p.Site]
	return ok && valid != p.ID
}
