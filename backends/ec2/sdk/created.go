//go:build ec2

package sdk

import (
	"maps"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// created remembers the launch templates and security groups that a client has created. Amazon may not list or accept
// them for [iaas.Lag], and advises to wait for them; see "Eventual consistency in the Amazon EC2 API". Without this
// record, a repeated call would try to create them again.
type created struct {
	mu     sync.Mutex
	byName map[string]creation
}

type creation struct {
	id string
	at time.Time
}

func (c *created) add(name, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = make(map[string]creation)
	}
	c.byName[name] = creation{id, time.Now()}
}

// recent returns the ID of the named resource, if Amazon may still report it as unknown.
func (c *created) recent(name string) (id string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.byName[name]
	return r.id, ok && time.Since(r.at) < iaas.Lag
}

// forget drops a resource that is being removed.
func (c *created) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, r creation) bool { return r.id == id })
}
