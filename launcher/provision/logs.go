package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// logPatience bounds the fetching of an agent's log.
const logPatience = 3 * time.Second

// A logFetcher brings the logs of a site's agents home.
type logFetcher struct {
	r    *Site
	busy sync.Mutex // held during a fetch; nobody waits for it
}

// fetch copies the end of the hub's log, or of a pilot's where there is no hub, into the
// run's directory. It is called after a failure, and acts only in verbose runs.
func (f *logFetcher) fetch(ctx context.Context) {
	r := f.r
	if !r.cfg.Verbose || !f.busy.TryLock() {
		return // whoever holds it brings the same log
	}
	defer f.busy.Unlock()
	ctx, cancel := context.WithTimeout(ctx, logPatience)
	defer cancel()
	w, ok := f.source(ctx)
	if !ok {
		return
	}
	path := filepath.Join(r.deps.Run.Path, "log-"+r.site.Name)
	data, err := r.deps.Hubs.Log(ctx, w.node)
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		r.warn(fmt.Sprintf("the log of the %s on %s was not to be had: %s", w.role, w.host, format.OneLine(err)))
		return
	}
	r.warn(fmt.Sprintf("the log of the %s on %s is in %s", w.role, w.host, path))
}

// A logSource is an agent that may have seen what went wrong at a site.
type logSource struct {
	node       wire.NodeID
	role, host string
}

// source returns the site's hub, or else a pilot that is up.
func (f *logFetcher) source(ctx context.Context) (logSource, bool) {
	r := f.r
	r.mu.Lock()
	for _, h := range r.hosts {
		if !h.hub.IsZero() {
			r.mu.Unlock()
			return logSource{h.hub, "hub", h.Hostname}, true
		}
	}
	r.mu.Unlock()
	var peers []wire.Peer
	if err := r.deps.Node.Call(ctx, func(_ time.Duration, n *core.Node) { peers = n.Peers() }); err != nil {
		return logSource{}, false
	}
	for _, p := range peers {
		if p.Role == wire.RolePilot && p.Site == r.site.Name {
			return logSource{p.ID, "pilot", p.Name}, true
		}
	}
	return logSource{}, false
}
