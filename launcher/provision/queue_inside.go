package provision

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

//go:embed inside.sh
var insideScript string

// insideSocket names the socket of a pilot that the launcher reaches by running a command inside its batch
// job. The pilot appends its process ID.
const insideSocket = "pilot.sock"

// insideConnectDelay is the delay from the start of a job until the launcher connects to its pilot through the
// scheduler.
const insideConnectDelay = time.Second

// reachedInside reports whether a site's configuration makes the launcher connect to pilots by running
// commands inside their batch jobs.
func reachedInside(site *sites.Site) bool { return site.NoHub && !site.UsesPublicHub }

// noHubWarning is the warning for a site at which no hub can ever run.
const noHubWarning = "without a hub, results that are not downloaded before a pilot exits are lost"

// An insideLink reaches pilots by running commands inside their batch jobs, for compute nodes that cannot reach a hub.
type insideLink struct {
	site *Site
	head *headNode // the source of the pilot binary

	closed func() // is called when a connection to a pilot has closed; must not block
}

// maintain connects to the pilot on a node of a job, and connects again until the pilot or the session has ended. It
// returns an error if the pilot cannot be reached at all. The function ended reports whether the job has ended.
func (l *insideLink) maintain(ctx context.Context, id gat.JobID, node int, ended func() bool) error {
	wait := redialBackoff.First
	began := time.Now()
	linked := wire.NodeID{} // linked is the pilot's node ID; it is zero until the first connection
	for ctx.Err() == nil {
		closed := make(chan error, 4)
		var peer transport.Peer
		var err error
		if linked.IsZero() {
			err = l.deliver(ctx, id, node)
		}
		if err == nil {
			peer, err = l.attach(ctx, id, node, closed)
		}
		if err == nil {
			wait = redialBackoff.First
			linked = peer.ID
			err = l.site.awaitClose(ctx, peer, closed)
			if ctx.Err() != nil {
				return nil
			}
			l.site.log.Info("connection through the scheduler lost", "job", id, "node", node, "error", err)
			l.closed()
			began = time.Now()
		}

		everLinked := !linked.IsZero()
		gone := l.isGone(err)
		isLate := time.Since(began) > joinTimeout(l.site.config)
		switch {
		case l.site.ending():
			return nil
		case errors.Is(err, gat.ErrCannot), !everLinked && (gone || isLate || ended()):
			return err
		case everLinked && (gone || errors.Is(err, errNoAgent)):
			l.site.reportGone(linked, wire.Reason{Code: wire.ReasonKilled})
			return nil
		case everLinked && time.Since(began) > l.site.login.maxOutage:
			return nil
		}

		backoff.Sleep(ctx, wait)
		wait = redialBackoff.Next(wait)
	}
	return nil
}

// isGone reports whether an error shows that a job no longer exists. Only containers are known to be gone when the
// scheduler cannot find them.
func (l *insideLink) isGone(err error) bool {
	return l.site.config.Kind.Containers && gat.ClassOf(err) == gat.NotFound
}

// deliver sends the pilot binary to the start script that waits for it on a node of a job. The
// binary comes from the head node, or from this machine if there is none. It has no effect if the pilot
// already runs.
func (l *insideLink) deliver(ctx context.Context, id gat.JobID, node int) error {
	if l.head.startsFromShared() {
		return nil
	}

	ctx, cancel := l.site.login.WithTimeout(ctx)
	defer cancel()
	command := l.command(id, "bring")
	if l.head.host != nil {
		if err := l.head.restore(ctx); err != nil {
			return err
		}
		l.head.host.Pilot().AsInput(&command)
		return l.run(ctx, id, node, command, nil)
	}

	binary, err := l.site.deps.Binaries.Find(ctx, l.head.platform)
	if err != nil {
		return err
	}
	packed, err := binary.Gzip()
	if err != nil {
		return err
	}
	command.Argv = append(command.Argv, "gzip -d")
	return l.run(ctx, id, node, command, packed)
}

// attach connects to the pilot on a node of a batch job, through a relay command that the scheduler
// runs there.
func (l *insideLink) attach(ctx context.Context, id gat.JobID, node int, closed chan<- error) (transport.Peer, error) {
	setup, cancel := l.site.login.WithTimeout(ctx)
	defer cancel()

	start := func(ctx context.Context) (gat.Process, error) {
		return l.site.login.Inside(ctx, id, node, l.command(id, insideSocket))
	}
	return l.site.connect(ctx, setup, "job "+string(id), start, transport.Options{
		Admit:   true,
		Path:    wire.PathSSH,
		OnClose: func(err error) { closed <- err },
	})
}

// run runs a command with the given input on a node of a job, and waits for it to exit.
func (l *insideLink) run(ctx context.Context, id gat.JobID, node int, c gat.Command, input []byte) error {
	p, err := l.site.login.Inside(ctx, id, node, c)
	if err != nil {
		return err
	}
	defer p.Close()

	go func() { // ends with p
		_, _ = io.Copy(p.Stdin(), bytes.NewReader(input)) // the command need not read its input
		p.Stdin().Close()
	}()
	go io.Copy(io.Discard, p.Stdout()) //nolint:errcheck // it only drains the stream
	go io.Copy(io.Discard, p.Stderr()) //nolint:errcheck // it only drains the stream

	status, err := p.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("a command inside job %s exited with status %d", id, status)
	}
	return err
}

// command returns the command that runs inside.sh for the pilot of a job.
func (l *insideLink) command(id gat.JobID, arg string) gat.Command {
	return gat.Command{Argv: []string{"/bin/sh", "-c", insideScript, "zorilla", string(l.site.cfg.Session), string(id), arg}}
}
