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
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

//go:embed inside.sh
var insideScript string

// insideSocket names the socket of a pilot that the launcher reaches by running a command inside its batch
// job. The pilot appends its process ID.
const insideSocket = "pilot.sock"

// insideConnectDelay is the delay from the start of a job until the launcher connects to its pilot through the
// scheduler.
const insideConnectDelay = time.Second

// deliverTimeout limits the transfer of the pilot binary to a node through the scheduler.
const deliverTimeout = 2 * time.Minute

// reachedInside reports whether a site's configuration makes the launcher connect to pilots by running
// commands inside their batch jobs.
func reachedInside(site *sites.Site) bool { return site.NoHub && !site.UsesPublicHub }

// handleSlow handles running jobs whose pilots have not joined yet, possibly because of their setup commands.
func (d *queueDriver) handleSlow(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !d.tryInside(ctx, ids, "! "+loginenv.SetupRuns) {
		d.noteSlowSetup()
	}
}

var errNotConnected = errors.New("did not connect to the hub")

// handleLate handles running jobs whose pilots have not joined in time.
func (d *queueDriver) handleLate(ctx context.Context, ids []gat.JobID, reached bool) {
	if reached || !d.tryInside(ctx, ids, "exit 0") {
		d.handleFailed(ctx, ids, func(id gat.JobID) error {
			return fmt.Errorf("job %s is running, but its pilot %w (%s) within %v", id, errNotConnected, d.hubText(), joinTimeout+setupTimeout(d.config))
		})
	}
}

// tryInside handles the case that no pilot has ever reached the hub, which suggests a firewall. It runs
// script inside the first of the batch jobs. If that succeeds, the launcher from then on connects to
// pilots by running commands inside their jobs.
func (d *queueDriver) tryInside(ctx context.Context, ids []gat.JobID, script string) (switched bool) {
	if d.traits.NeedsPublicHub {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := d.runInside(ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/sh", "-c", script}}, nil); err != nil {
		d.log.Info("cannot run commands inside a job", "error", err)
		return false
	}
	d.call(func(l *queueLoop) {
		switched = !l.reached
		if switched {
			l.switchToInside(ids)
		}
	})
	return switched
}

// deliverPilotInside sends the pilot binary to the start script that waits for it on a node of a job. The
// binary comes from the head node, or from this machine if there is none. It has no effect if the pilot
// already runs.
func (d *queueDriver) deliverPilotInside(ctx context.Context, id gat.JobID, node int) error {
	if d.shared != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, deliverTimeout)
	defer cancel()
	command := d.insideCommand(id, "bring")
	if d.head != nil {
		command.Input = d.head.Binary
		return d.runInside(ctx, id, node, command, nil)
	}
	binary, err := d.deps.Binaries.Find(ctx, d.platform)
	if err != nil {
		return err
	}
	packed, err := binary.Gzip()
	if err != nil {
		return err
	}
	command.Argv = append(command.Argv, "gzip -d")
	return d.runInside(ctx, id, node, command, packed)
}

// runInside runs a command with the given input on a node of a job, and waits for it to exit.
func (d *queueDriver) runInside(ctx context.Context, id gat.JobID, node int, c gat.Command, input []byte) error {
	p, err := d.login.Inside(ctx, id, node, c)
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

// noHubWarning is the warning for a cluster without a hub.
const noHubWarning = "without a hub, results that are not downloaded before a pilot exits are lost"

// enableHubHint returns the hint for a site whose hub is disabled.
func enableHubHint(site string) string { return "add --set " + site + ".hub=auto to start a hub" }

// switchToInside makes the launcher connect to pilots by running commands inside their batch jobs. Jobs
// that are already running cannot be reached that way, so they are cancelled and do not count as failures.
func (l *queueLoop) switchToInside(running []gat.JobID) {
	if !l.inside {
		l.d.status.warnWithCode(record.WarnHubUnreachable, "the compute nodes cannot reach the head node, so pilots are resubmitted and reached through the scheduler; "+noHubWarning)
	}
	l.inside = true
	l.queue.Drop(running)
	l.queue.SetJoin(insideConnectDelay)
	l.unwanted = append(l.unwanted, running...)
}

// maintainInsideConnection maintains a connection through the scheduler to the pilot on a node of a job. If it never
// connects, it reports the job as failed.
func (d *queueDriver) maintainInsideConnection(ctx context.Context, id gat.JobID, node int) {
	wait := redialBackoff.First
	began, linked := time.Now(), wire.NodeID{} // linked is the pilot's node ID; it is zero until the first connection
	for ctx.Err() == nil {
		closed := make(chan error, 4)
		var peer transport.Peer
		var err error
		if linked.IsZero() {
			err = d.deliverPilotInside(ctx, id, node)
		}
		if err == nil {
			peer, err = d.attachInside(ctx, id, node, closed)
		}
		if err == nil {
			wait, linked = redialBackoff.First, peer.ID
			err = d.awaitClose(ctx, peer, closed)
			if ctx.Err() != nil {
				return
			}
			d.log.Info("connection through the scheduler lost", "job", id, "node", node, "error", err)
			began = time.Now()
		}
		// Only containers are known to be gone when the scheduler cannot find them.
		gone := d.config.Kind.Containers && gat.ClassOf(err) == gat.NotFound
		switch {
		case d.ending():
			return
		case errors.Is(err, gat.ErrCannot) || linked.IsZero() && (gone || time.Since(began) > joinTimeout+setupTimeout(d.config)):
			if gone {
				d.refreshStatus(ctx, id)
			}
			d.handleFailed(ctx, []gat.JobID{id}, func(id gat.JobID) error {
				return fmt.Errorf("cannot reach the pilot of job %s through the scheduler: %w", id, err)
			})
			return
		case (gone || errors.Is(err, errNoAgent)) && !linked.IsZero():
			d.reportKilled(linked)
			return
		case !linked.IsZero() && time.Since(began) > d.login.lease:
			return
		}
		backoff.Sleep(ctx, wait)
		wait = redialBackoff.Next(wait)
	}
}

// refreshStatus queries a job without waiting for the next poll, so that an error can say how it ended.
func (d *queueDriver) refreshStatus(ctx context.Context, id gat.JobID) {
	if all, err := d.login.Status(ctx, id); err == nil {
		d.call(func(l *queueLoop) { l.queue.UpdateStatus(time.Now(), all[0]) })
	}
}

// attachInside connects to the pilot on a node of a batch job, through a relay command that the scheduler
// runs there.
func (d *queueDriver) attachInside(ctx context.Context, id gat.JobID, node int, closed chan<- error) (transport.Peer, error) {
	setup, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	start := func(ctx context.Context) (gat.Process, error) {
		return d.login.Inside(ctx, id, node, d.insideCommand(id, insideSocket))
	}
	return d.connect(ctx, setup, "job "+string(id), start, transport.Options{
		Admit:   true,
		Path:    wire.PathSSH,
		OnClose: func(err error) { closed <- err },
	})
}

// insideCommand returns the command that runs inside.sh for the pilot of a job.
func (d *queueDriver) insideCommand(id gat.JobID, arg string) gat.Command {
	return gat.Command{Argv: []string{"/bin/sh", "-c", insideScript, "zorilla", string(d.cfg.Session), string(id), arg}}
}
