package agent

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Member returns the part of a core's configuration that derives from an identity: the node's ID, role and
// site, and the functions that sign and verify messages.
func Member(sys system.System, id *ca.Identity) core.Config {
	var seed [8]byte
	rand.Read(seed[:])
	var cfg core.Config
	cfg.ID = id.ID
	cfg.Role = id.Role
	cfg.Site = id.Site
	cfg.Sign = id.Sign
	cfg.Verify = id.Verifier()
	cfg.Proof = id.Proof()
	cfg.Epoch = id.Now().Add(-sys.Now().Elapsed()).Unix()
	cfg.Seed = binary.LittleEndian.Uint64(seed[:])
	return cfg
}

// Await waits until a launcher has connected and admitted this node to the session. It queues other
// transport events for [Agent.Run].
func (a *Agent) Await(ctx context.Context, ep *transport.Endpoint) (*ca.Identity, *ca.Signer, error) {
	for {
		select {
		case e, ok := <-ep.Events():
			if !ok {
				return nil, nil, transport.ErrClosed
			}
			if j, ok := e.(transport.Joined); ok {
				return j.Identity, j.Signer, nil
			}
			// The transport may report a new link before it reports that this node was admitted, so queue
			// the event for Run.
			a.early = append(a.early, e)
		case <-ctx.Done():
			return nil, nil, fmt.Errorf("no launcher came to admit this node: %w", context.Cause(ctx))
		}
	}
}

// Renew installs a renewed identity in the endpoint and the core.
func (a *Agent) Renew(ep *transport.Endpoint, id *ca.Identity) error {
	if err := ep.Admit(id, nil); err != nil {
		return err
	}
	a.Do(func(now mono.Instant, n *core.Node) { n.Prove(now, id.Proof()) })
	return nil
}

// messageCounts counts messages by kind.
type messageCounts [256]uint64

func (c *messageCounts) count(m wire.Message) { c[m.Kind()]++ }

// String returns the counts as a JSON object whose keys are the names of the kinds.
func (c *messageCounts) String() string {
	counts := make(map[string]uint64)
	for kind, n := range c {
		if n > 0 {
			counts[wire.Kind(kind).String()] = n
		}
	}
	b, err := json.Marshal(counts)
	if err != nil {
		return err.Error() // unreachable: a map of strings to numbers can always be encoded
	}
	return string(b)
}

// logViolation logs a peer's protocol violation. It logs once per peer and reason, even if the peer
// reconnects.
func (a *Agent) logViolation(e core.Misbehaved) {
	key := e.Peer.ID.String() + e.Reason
	if slices.Contains(a.loggedViolations, key) {
		return
	}
	if len(a.loggedViolations) >= maxLoggedViolations {
		a.loggedViolations = slices.Delete(a.loggedViolations, 0, 1)
	}
	a.loggedViolations = append(a.loggedViolations, key)
	a.log.Warn("a peer violated the protocol", "peer", e.Peer.ID.Short(), "role", e.Peer.Role, "site", e.Peer.Site, "reason", e.Reason)
}

// maxLoggedViolations is how many pairs of peer and reason the agent remembers as logged.
const maxLoggedViolations = 256
