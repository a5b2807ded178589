package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// Timing of the report that a pilot cannot start.
const (
	reportTimeout = 15 * time.Second       // for the whole report
	linkPause     = 50 * time.Millisecond  // polling interval while waiting for a link
	reportPause   = 500 * time.Millisecond // between joining and leaving, so that others learn of the node before its departure
)

// reportDenial reports to the session why no pilot can run on this host. The output of a batch job may
// never be read, and the scheduler reports the job's end only minutes later. So reportDenial joins the
// session as a node without slots, and leaves again with the reason. It creates no file and starts no
// process.
func reportDenial(ctx context.Context, sys system.System, boot *boot.Record, alloc allocation, host string, reason error) error {
	d := &daemon{system: sys,
		boot: boot,
		log:  slog.New(slog.DiscardHandler),
		hubs: hubList{initial: boot.Hubs, file: boot.HubsFile},
	}

	if d.passive() {
		return errors.New("no hub to report the failure to")
	}

	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	request, err := requestOf(boot)
	if err != nil {
		return err
	}
	identity, _, err := d.join(ctx, request)
	if err != nil {
		return err
	}

	d.agent = agent.New(sys, nil, nil)
	if d.ep, err = transport.New(transport.Config{Identity: identity}); err != nil {
		return err
	}
	defer d.ep.Close()

	node := agent.Member(sys, identity)
	node.Name = host
	node.Platform = runtime.GOOS + "/" + runtime.GOARCH
	if host == "" {
		node.Name, _ = os.Hostname()
	}
	node.Job = alloc.job
	node.Part = alloc.part
	node.Start = boot.Start
	node.Lease = time.Duration(boot.Lease)

	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		defer cancel()
		d.agent.Run(ctx, d.ep, node) //nolint:errcheck // the agent only runs to deliver the report
	})

	if _, _, _, err := d.connectAny(ctx, d.hubs.list(), connectTimeout); err != nil {
		cancel()
		return err
	}

	backoff.Sleep(ctx, reportPause)
	d.abandon(wire.ReasonOf(reason))
	return nil
}

// leaveWith waits until the node has a link, and then leaves with the given reason. The pause before
// leaving is shorter if the peer is a launcher, which knows the node as soon as the link exists.
func (d *daemon) leaveWith(ctx context.Context, reason error) {
	peers := d.ep.Peers()
	for ; len(peers) == 0; peers = d.ep.Peers() {
		if !backoff.Sleep(ctx, linkPause) {
			return
		}
	}
	if peers[0].Role == wire.RoleLauncher {
		backoff.Sleep(ctx, linkPause)
	} else {
		backoff.Sleep(ctx, reportPause)
	}
	d.abandon(wire.ReasonOf(reason))
}
