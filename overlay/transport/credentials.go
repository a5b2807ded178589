package transport

import (
	"fmt"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// credentials hold a node's identity, and the signer with which it admits other nodes. Both can arrive after
// the endpoint was made, and are renewed. They are safe for concurrent use.
type credentials struct {
	mu       sync.Mutex
	identity *ca.Identity // nil until the node is admitted
	signer   *ca.Signer   // nil if the node cannot issue certificates
}

func (c *credentials) get() (*ca.Identity, *ca.Signer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity, c.signer
}

// id returns the node's ID, or zero before it is admitted.
func (c *credentials) id() wire.NodeID {
	if id, _ := c.get(); id != nil {
		return id.ID
	}
	return wire.NodeID{}
}

// set replaces the credentials. A node's ID never changes.
func (c *credentials) set(id *ca.Identity, s *ca.Signer) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.identity != nil && c.identity.ID != id.ID {
		return fmt.Errorf("this node is already admitted as %s", c.identity.ID.Short())
	}
	c.identity = id
	c.signer = s
	return nil
}
