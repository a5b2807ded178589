package hub

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits of the files in which hubs publish their addresses.
const (
	maxAddressFileSize = 16 << 10 // bytes
	maxAddresses       = 64
	publishTimeout     = 5 * time.Second // a network file system can block for ever
)

// publish writes the hub's addresses to the files in which pilots look them up. It waits for at most
// publishTimeout. A hub without an address leaves the files unchanged, because it may get its old
// address back.
func (ls *listeners) publish(ctx context.Context) {
	if len(ls.files) == 0 {
		return
	}

	written := make(chan struct{})
	go func() {
		defer close(written)
		ls.publishing.Lock()
		defer ls.publishing.Unlock()

		var text []byte
		ls.mu.Lock()
		for _, l := range ls.site {
			text = fmt.Appendf(text, "tcp:%s\n", l.Addr())
		}
		ls.mu.Unlock()
		if len(text) == 0 {
			return
		}

		for _, path := range ls.files {
			if err := replaceInPrivate(path, text); err != nil {
				ls.log.Warn("cannot publish the hub's addresses", "error", err)
			}
		}
	}()

	select {
	case <-written:
	case <-time.After(publishTimeout):
		ls.log.Warn("timed out waiting for the hub's address files to be written", "files", ls.files)
	case <-ctx.Done():
	}
}

// replaceInPrivate replaces a file in a directory that this process does not hold, unless that is no longer private.
func replaceInPrivate(path string, data []byte) error {
	if err := disk.CheckDir(filepath.Dir(path)); err != nil {
		return err
	}
	return disk.Replace(path, data)
}

// ReadAddresses returns the addresses that a hub has published in a file. It refuses a file that
// other users could have written, and skips lines that are not TCP addresses.
func ReadAddresses(path string) ([]string, error) {
	f, err := sessiondir.OpenOwn(path, 0o022)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxAddressFileSize))
	if err != nil {
		return nil, err
	}

	var addresses []string
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSpace(line)
		network, _, err := boot.SplitAddress(line)
		isTCP := err == nil && network == "tcp"
		if isTCP && len(addresses) < maxAddresses && !slices.Contains(addresses, line) {
			addresses = append(addresses, line)
		}
	}
	return addresses, nil
}

// resume listens on the addresses that an earlier hub of the session has published, because its
// pilots still connect to them. If a port is taken, it uses another port of the same IP address.
func (ls *listeners) resume() {
	for _, path := range ls.files {
		addresses, err := ReadAddresses(path)
		if err != nil {
			continue
		}
		for _, address := range addresses {
			old, err := netip.ParseAddrPort(strings.TrimPrefix(address, "tcp:"))
			if err != nil {
				continue
			}
			if _, err := ls.listen(old.String()); err != nil {
				ls.log.Info("cannot listen on an earlier address", "address", old, "error", err)
				if _, err := ls.listen(old.Addr().String()); err != nil {
					ls.log.Info("cannot listen on any port of an earlier address", "address", old.Addr(), "error", err)
				}
			}
		}
		ls.publish(ls.ctx)
		return
	}
}

// HeartbeatName is the name of the file that [KeepSharedDir] writes.
const HeartbeatName = "heartbeat"

// KeepSharedDir changes a file in the shared directory every minute while a pilot has no hub, until its agent stops.
// The guard on the login node would otherwise remove the directory as unused.
func KeepSharedDir(pilot *agent.Agent, dir string, log *slog.Logger) {
	ctx := pilot.Context()
	for backoff.Sleep(ctx, time.Minute) {
		var hub wire.NodeID
		err := pilot.Call(ctx, func(_ mono.Instant, n *core.Node) { hub = n.SiteHub() })
		if err != nil || !hub.IsZero() {
			continue
		}
		if err := replaceInPrivate(filepath.Join(dir, HeartbeatName), []byte(time.Now().String())); err != nil {
			log.Info("cannot write to the shared directory", "error", err)
		}
	}
}
