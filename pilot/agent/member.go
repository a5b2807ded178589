package agent

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// Member returns the part of a core's configuration that derives from an identity: the node's ID, role and
// site, and the functions that sign and verify messages.
func Member(id *ca.Identity) core.Config {
	var seed [8]byte
	rand.Read(seed[:])
	var cfg core.Config
	cfg.ID, cfg.Role, cfg.Site = id.ID, id.Role, id.Site
	cfg.Sign, cfg.Verify, cfg.Proof = id.Sign, id.Verifier(), id.Proof()
	cfg.Epoch = id.Now().Add(-clock.Now()).Unix()
	cfg.Seed = binary.LittleEndian.Uint64(seed[:])
	return cfg
}

// Await waits until a launcher has connected and admitted this node. It saves other events for Run.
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
			// The link may be reported before the admission that it needs.
			a.early = append(a.early, e)
		case <-ctx.Done():
			return nil, nil, fmt.Errorf("no launcher came to admit us: %w", context.Cause(ctx))
		}
	}
}

// Renew installs a renewed identity in the endpoint and the core.
func (a *Agent) Renew(ep *transport.Endpoint, id *ca.Identity) error {
	if err := ep.Admit(id, nil); err != nil {
		return err
	}
	a.Do(func(now time.Duration, n *core.Node) { n.Prove(now, id.Proof()) })
	return nil
}

// tally counts messages by their kinds.
type tally [256]uint64

func (t *tally) count(m wire.Message) { t[m.Kind()]++ }

// String returns the counts by the names of the kinds, as JSON.
func (t *tally) String() string {
	counts := make(map[string]uint64)
	for kind, n := range t {
		if n > 0 {
			counts[wire.Kind(kind).String()] = n
		}
	}
	b, err := json.Marshal(counts)
	if err != nil {
		return err.Error() // unreachable: only strings and numbers
	}
	return string(b)
}

// misbehaved logs a peer's protocol violation. It logs once per peer and reason, even if the peer
// reconnects.
func (a *Agent) misbehaved(e core.Misbehaved) {
	key := e.Peer.ID.String() + e.Reason
	if slices.Contains(a.blamed, key) {
		return
	}
	if len(a.blamed) >= maxBlamed {
		a.blamed = slices.Delete(a.blamed, 0, 1)
	}
	a.blamed = append(a.blamed, key)
	a.log.Warn("a peer misbehaves", "peer", e.Peer.ID.Short(), "role", e.Peer.Role, "site", e.Peer.Site, "reason", e.Reason)
}

// maxBlamed bounds how many of these log entries are remembered.
const maxBlamed = 256
