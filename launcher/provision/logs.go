package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// logTimeout limits the download of the log of a hub or pilot.
const logTimeout = 3 * time.Second

// A logFetcher copies the logs of a site's hub or pilots to the launcher.
type logFetcher struct {
	site *Site
	busy sync.Mutex // held during a fetch
}

// fetch copies the end of the hub's log into the run's directory, or that of a pilot if there is
// no hub. It does nothing unless the session is verbose.
func (f *logFetcher) fetch(ctx context.Context) {
	s := f.site
	if !s.cfg.Verbose || !f.busy.TryLock() {
		return // either logs are not wanted, or a download of the same log is in progress
	}
	defer f.busy.Unlock()

	ctx, cancel := timing.WithTimeout(ctx, logTimeout)
	defer cancel()
	agent, ok := f.source(ctx)
	if !ok {
		return
	}

	path := filepath.Join(s.deps.Run.Path, "log-"+s.Name())
	data, err := s.deps.Hubs.Log(ctx, agent.ID)
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		s.status.warn(fmt.Sprintf("cannot download the log of the %s on %s: %s", agent.Role, agent.Name, format.OneLine(err)))
		return
	}
	s.status.warn(fmt.Sprintf("the log of the %s on %s is in %s", agent.Role, agent.Name, path))
}

// source returns the site's hub, or else one of its pilots.
func (f *logFetcher) source(ctx context.Context) (wire.Peer, bool) {
	s := f.site
	for _, h := range s.allHosts() {
		if hub := h.hubID(); !hub.IsZero() {
			return wire.Peer{ID: hub, Role: wire.RoleHub, Name: h.Hostname}, true
		}
	}

	var peers []wire.Peer
	if err := s.deps.Node.Call(ctx, func(_ mono.Instant, n *core.Node) { peers = n.Peers() }); err != nil {
		return wire.Peer{}, false
	}
	for _, p := range peers {
		if p.Role == wire.RolePilot && p.Site == s.Name() {
			return p, true
		}
	}
	return wire.Peer{}, false
}
