package provision

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

//go:embed inside.sh
var insideScript string

// insideSocket is the name of the socket of a pilot that is called through the
// scheduler; the pilot adds its process id.
const insideSocket = "pilot.sock"

// callSoon is how long after the start of a job its pilot is called through the
// scheduler, where no pilot calls.
const callSoon = time.Second

// bringTimeout is how long it may take to hand a pilot's program to a node through the
// scheduler.
const bringTimeout = 2 * time.Minute

// slow handles jobs that run while their pilots do not call, and whose lines of setup may be the reason.
func (b *queueSite) slow(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !b.tryInside(ctx, ids, "! "+loginenv.SetupRuns) {
		b.r.noteSlowSetup()
	}
}

// late handles jobs that run while their pilots do not call.
func (b *queueSite) late(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !b.tryInside(ctx, ids, "exit 0") {
		b.failed(ctx, ids, func(id gat.JobID) error {
			return fmt.Errorf("job %s runs, and its pilot did not call the hub (%s) within %v", id, b.hubText(), joinPatience+setupPatience(b.r.site))
		})
	}
}

// tryInside is for when no pilot has ever reached the hub: a firewall may be in the way. If a
// script succeeds where a job runs, pilots are called through the scheduler from then on.
func (b *queueSite) tryInside(ctx context.Context, ids []gat.JobID, script string) (switched bool) {
	if b.head == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := b.runInside(ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/sh", "-c", script}}); err != nil {
		b.r.deps.Log.Info("pilots are not called through the scheduler", "site", b.r.site.Name, "error", err)
		return false
	}
	b.call(func(l *queueLoop) {
		if switched = !l.reached; switched {
			l.callInside(ids)
		}
	})
	return switched
}

// bringInside hands the pilot's program, from the head node, to the start of a pilot that
// waits for it on one of a job's nodes; a pilot that runs needs none.
func (b *queueSite) bringInside(ctx context.Context, id gat.JobID, node int) error {
	if b.shared != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bringTimeout)
	defer cancel()
	return b.runInside(ctx, id, node, gat.Command{Argv: []string{"/bin/sh", "-c", insideScript, "zorilla", string(b.r.cfg.Session), string(id), "bring"}, Input: b.head.Binary})
}

// runInside runs a command to its end on one of a job's nodes.
func (b *queueSite) runInside(ctx context.Context, id gat.JobID, node int, c gat.Command) error {
	p, err := b.r.gat.Inside(ctx, id, node, c)
	if err != nil {
		return err
	}
	defer p.Close()
	p.Stdin().Close()
	go io.Copy(io.Discard, p.Stdout())
	go io.Copy(io.Discard, p.Stderr())
	status, err := p.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("a command in job %s: exit status %d", id, status)
	}
	return err
}

// The warning for a queue without a hub, and the hint for a site that has switched its hub off.
const (
	noHubWarning = "what is not home when a pilot must leave is lost, for no hub is there to keep it"
	noHubHint    = `; to change that, remove hub = "none" from the site`
)

// callInside switches to calling pilots through the scheduler. Jobs that run already cannot
// be called: they are cancelled and do not count as failures.
func (l *queueLoop) callInside(running []gat.JobID) {
	if !l.inside {
		l.r.warn("the compute nodes do not reach the head node: pilots are submitted again and called through the scheduler; " + noHubWarning)
	}
	l.inside = true
	l.queue.Drop(running)
	l.queue.SetJoin(callSoon)
	l.unwanted = append(l.unwanted, running...)
}

// stayInside keeps a connection, through the scheduler, to the pilot of a job on one of
// its nodes. The job has failed when there never is one to any of its pilots.
func (b *queueSite) stayInside(ctx context.Context, id gat.JobID, node int) {
	wait := redialBackoff.First
	began, linked := time.Now(), wire.NodeID{} // the pilot, once it was
	for ctx.Err() == nil {
		closed := make(chan error, 4)
		var peer transport.Peer
		err := b.bringInside(ctx, id, node)
		if err == nil {
			peer, err = b.attachInside(ctx, id, node, closed)
		}
		if err == nil {
			wait, linked = redialBackoff.First, peer.ID
			if err = b.r.whileAttached(ctx, peer, closed); ctx.Err() != nil {
				return
			}
			b.r.deps.Log.Info("connection through the scheduler lost", "site", b.r.site.Name, "job", id, "node", node, "error", err)
			began = time.Now()
		}
		switch {
		case b.r.ending():
			return
		case errors.Is(err, gat.ErrCannot) || linked.IsZero() && time.Since(began) > joinPatience+setupPatience(b.r.site):
			b.failed(ctx, []gat.JobID{id}, func(id gat.JobID) error {
				return fmt.Errorf("the pilot of job %s cannot be called through the scheduler: %w", id, err)
			})
			return
		case errors.Is(err, errNoAgent) && !linked.IsZero():
			b.r.deps.Node.Do(func(now time.Duration, n *core.Node) { n.Gone(now, linked, wire.Reason{Code: wire.ReasonKilled}) })
			return
		case !linked.IsZero() && time.Since(began) > b.r.lease():
			return
		}
		backoff.Sleep(ctx, wait)
		wait = redialBackoff.Next(wait)
	}
}

// attachInside connects this node to the pilot of a job on one of its nodes by a bridge
// that the scheduler runs beside it.
func (b *queueSite) attachInside(ctx context.Context, id gat.JobID, node int, closed chan<- error) (transport.Peer, error) {
	r := b.r
	tctx, stopWaiting := context.WithTimeout(ctx, attachTimeout)
	defer stopWaiting()
	// The command outlives this call: it ends with the connection.
	cctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(tctx, cancel)
	p, err := r.gat.Inside(cctx, id, node, gat.Command{Argv: []string{"/bin/sh", "-c", insideScript, "zorilla", string(r.cfg.Session), string(id), insideSocket}})
	if err != nil {
		cancel()
		return transport.Peer{}, err
	}
	conn := host.NewBridgeConn(p, r.moved)
	peer, err := r.deps.Links.Connect(tctx, conn, transport.Local, transport.Options{Admit: true, Path: wire.PathSSH, OnClose: func(err error) {
		cancel()
		closed <- err
	}})
	if err != nil {
		if conn.NoAgent() {
			err = errNoAgent
		}
		conn.Close()
		cancel()
		return peer, gat.SiteErrorf(r.site.Name, "attach to job %s: %w", id, err)
	}
	stop()
	return peer, nil
}
