package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// maxOutput is how many bytes are read of the standard error of a hub or pilot.
const maxOutput = 4096

// An agentProcess is the process of a hub or pilot on a host.
type agentProcess struct {
	id     gat.JobID     // ID of the process; empty if the reply to the request that started it was lost
	exited chan struct{} // closed by [siteHost.awaitExit]
	stderr string        // name of the session's file that receives the process's standard error
}

// startAgent records a hub or pilot in the ledger, and then starts it.
func (h *siteHost) startAgent(ctx context.Context, kind record.Kind, rec boot.Record, t wire.Token) (agentProcess, error) {
	s := h.site
	ctx, done, err := s.beginCreation(ctx)
	if err != nil {
		return agentProcess{}, err
	}
	defer done()

	dir := h.Dir()
	rec.Base = dir.Base
	rec.Name = h.Hostname
	data, err := s.tokens.encodeBoot(rec, t)
	if err != nil {
		return agentProcess{}, err
	}

	s.mu.Lock()
	h.agents++
	p := agentProcess{exited: make(chan struct{}), stderr: s.fileName("stderr-%d", h.agents)}
	s.mu.Unlock()

	seq, err := s.ledger.Add(kind, h.Behind, record.Details{Path: dir.Path(), Collector: kind == record.KindHub && h.isCollector})
	if err != nil {
		return agentProcess{}, err
	}

	spec := gat.JobSpec{Name: jobName(s.cfg.Session), Stdin: data}
	err = s.login.retry(ctx, h.Host, fmt.Sprintf("starting a %s on %s", kind, h.Hostname), func() error {
		starting, cancel := h.Gat.WithTimeout(ctx)
		defer cancel()
		ids, err := h.maintainer.start(starting, h, spec, p.stderr, "agent", string(s.cfg.Session), "-")
		if err == nil {
			p.id = ids[0]
		} else if errors.Is(err, gat.ErrUnsure) && ctx.Err() == nil && h.hasStarted(ctx, p) {
			err = nil // the process will either join or time out
		}
		return err
	})

	if err != nil {
		return agentProcess{}, err
	}
	return p, s.ledger.Confirm(seq, func(w *record.Details) { w.Job = string(p.id) })
}

// hasStarted reports whether the file for the standard error of a hub or pilot is known to exist.
func (h *siteHost) hasStarted(ctx context.Context, p agentProcess) bool {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	_, err := h.maintainer.output(ctx, h, p.stderr)
	return err == nil
}

// closedChannel stands for agentProcess.exited if a previous launcher has started the process.
var closedChannel = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// awaitExit waits until the process of a hub or pilot exits. It returns false if it cannot observe the
// exit.
func (h *siteHost) awaitExit(ctx context.Context, p agentProcess) (gat.JobStatus, bool) {
	if p.id != "" {
		for status, err := range h.Gat.Watch(ctx, p.id) {
			if err == nil && status.State.Final() {
				close(p.exited)
				return status, true
			}
		}
	}
	return gat.JobStatus{}, false
}

// lastOutput returns the error output of a hub or pilot, or a note that the host's disk is full.
func (h *siteHost) lastOutput(ctx context.Context, p agentProcess) host.AgentOutput {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()

	data, err := h.maintainer.output(ctx, h, p.stderr)
	if err == nil && len(bytes.TrimSpace(data)) > 0 {
		if why, ok := process.Crashed(string(data)); ok {
			return host.AgentOutput{Text: why.Error()}
		}
		return host.ParseAgentOutput(string(data))
	}

	// Check for a full disk, on which the hub or pilot could not have written its error message.
	if free, err := h.FreeNow(ctx); err == nil && free < host.MinFree {
		text := fmt.Sprintf("no space left on device: %s has %d KiB free", h.Dir().Base, free>>10)
		return host.AgentOutput{Text: hint.Add(text, host.ScratchHint)}
	}
	return host.AgentOutput{}
}
