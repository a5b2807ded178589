package provision

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// tokenTTL is how long a site's hub accepts a join token after it has received it. The launcher has no such limit: it
// accepts a token until that is revoked or the session ends.
const tokenTTL = 30 * 24 * time.Hour

// newToken returns a join token that admits the given number of hubs or pilots to the session.
//
// Most tokens admit several nodes. The pilots of one submission run the same script, and every restart of a pilot or hub
// is a new node. A node that presents the token again, to renew its certificate, is not counted again. The launcher and
// each hub count separately, and in memory only.
func newToken(role wire.Role, joins int) wire.Token {
	secret := make([]byte, 32)
	rand.Read(secret)
	return wire.Token{Name: rand.Text()[:12], Secret: secret, Role: role, Joins: uint32(joins), TTL: tokenTTL}
}

// An admission makes the join tokens of one site valid, at the launcher or at the site's hub.
type admission struct {
	Signer
	site string
	node Node
	keys *record.Keys
	log  *slog.Logger

	mu       sync.Mutex
	admitted string // the name of the last token that atLauncherOnce has added
}

// atLauncher lets hubs or pilots join the session by presenting the token t to the launcher.
func (a *admission) atLauncher(t wire.Token) error {
	return a.AddToken(ca.Token{Name: t.Name, Secret: t.Secret, Role: t.Role, Site: a.site, Joins: int(t.Joins)})
}

// atLauncherOnce is atLauncher for a token that is used repeatedly. Adding it again would reset
// its count of joins.
func (a *admission) atLauncherOnce(t wire.Token) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.admitted == t.Name {
		return nil
	}
	if err := a.atLauncher(t); err != nil {
		return err
	}
	a.admitted = t.Name
	return nil
}

// atHub lets pilots join at the site's hub with exactly the tokens that list returns. It calls
// list on the node's loop, so that an older result never replaces a newer one.
func (a *admission) atHub(ctx context.Context, list func() []wire.Token) error {
	return a.node.Call(ctx, func(now mono.Instant, n *core.Node) { n.Admit(now, a.site, list()) })
}

// encodeBoot encodes the startup settings of a hub or pilot together with its join token. It also saves
// the token for a launcher that takes over the session.
func (a *admission) encodeBoot(rec boot.Record, t wire.Token) ([]byte, error) {
	if err := a.keys.AddToken(a.site, t); err != nil {
		a.log.Warn("cannot save the token", "error", err)
	}
	rec.Token = t.Name
	rec.Secret = hex.EncodeToString(t.Secret)
	return rec.Encode()
}
