package provision

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// startHub starts the hub on the host and keeps a connection to it. With wait it
// returns when the hub is part of the session.
func (h *siteHost) startHub(ctx context.Context, wait bool) error {
	r := h.r
	var err error
	if r.earlier != nil && !h.hubSought.Swap(true) {
		err = h.findHub()
	} else {
		err = h.newHub(ctx)
	}
	if err != nil {
		return err
	}
	up := make(chan error, 1)
	r.wg.Go(func() { h.stayAttached(h.life(), r.hubSocket(), up) })
	if !wait {
		return nil
	}
	select {
	case err := <-up:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h *siteHost) newHub(ctx context.Context) error {
	r := h.r
	t := newToken(wire.RoleHub, maxRestarts+1)
	if err := r.admit(t); err != nil {
		return err
	}
	rec := r.bootRecord(wire.RoleHub)
	rec.Socket, rec.Publish = r.hubSocket(), h.publish
	p, err := h.startAgent(ctx, record.KindHub, rec, t)
	if err == nil {
		r.wg.Go(func() { h.watchHub(h.life(), p) })
	}
	return err
}

// startPilots starts the pilots of the host.
func (h *siteHost) startPilots(ctx context.Context, count int) error {
	if h.r.earlier != nil {
		count = h.findPilots(ctx, count)
	}
	for range count {
		if err := h.startPilot(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startPilot starts one pilot. Without a hub to dial it waits on a socket of
// its own to be called, over the login.
func (h *siteHost) startPilot(ctx context.Context) error {
	r := h.r
	h.allot()
	rec := r.bootRecord(wire.RolePilot)
	rec.Hubs, rec.Walltime = h.hubs, max(rec.Walltime, boot.Duration(h.walltime))
	if h.Behind != "" && len(h.hubs) > 0 {
		r.awaitRentedHub(ctx)
		rec.Hubs = r.withPublicHubs(h.hubs)
	}
	r.mu.Lock()
	number := h.pilots
	h.pilots++
	r.mu.Unlock()
	token := h.token
	if len(h.hubs) == 0 {
		t := newToken(wire.RolePilot, 1)
		token = &t
		if err := r.admit(t); err != nil {
			return err
		}
	}
	if h.bulk || len(h.hubs) == 0 {
		rec.Socket = r.pilotSocket(number)
	}
	if number == 0 {
		if err := h.recordKept(rec); err != nil {
			return err
		}
	}
	s := h.newStart()
	rec.Start = s.number
	p, err := h.startAgent(ctx, record.KindPilot, rec, *token)
	if err != nil {
		return err
	}
	r.change(func(c *record.SiteChanged) { c.Submitted++ })
	if h.rental == nil { // an instance whose pilot does not join is replaced
		r.wg.Go(func() { s.watch(h.life(), p) })
	}
	if len(h.hubs) == 0 {
		r.wg.Go(func() { h.stayAttached(r.p.life, rec.Socket, make(chan error, 1)) })
	}
	return nil
}

// recordKept writes into the ledger what pilots leave in the host's scratch for later runs.
func (h *siteHost) recordKept(rec boot.Record) (err error) {
	if rec.CacheFiles {
		_, err = h.r.Record(record.KindFiles, h.Behind, record.What{Path: path.Join(h.Base, sessiondir.FilesName), Keep: true, Cache: rec.Cache > 0})
	}
	if rec.CachePackages && err == nil {
		_, err = h.r.Record(record.KindPackages, h.Behind, record.What{Path: path.Join(h.Base, "packages"), Keep: true, Cache: rec.Cache > 0})
	}
	return err
}

// bootRecord returns the settings that all hubs, or all pilots, of the site start with.
func (r *Site) bootRecord(role wire.Role) boot.Record { return r.cfg.bootRecord(&r.request, role) }

// encodeBoot encodes a boot record with the token that its agent joins by.
func (r *Site) encodeBoot(rec boot.Record, t wire.Token) ([]byte, error) {
	if err := r.deps.Keys.AddToken(rec.Site, t); err != nil {
		r.deps.Log.Warn("token not saved", "error", err)
	}
	rec.Token, rec.Secret = t.Name, hex.EncodeToString(t.Secret)
	return rec.Encode()
}

// A hostProcess is that of an agent on a host.
type hostProcess struct {
	id     gat.JobID // empty when the answer that named it was lost
	number int       // among the agents of its host, from 1
	stderr string    // path of the file
}

// startAgent starts a hub or a pilot on the host.
func (h *siteHost) startAgent(ctx context.Context, kind record.Kind, rec boot.Record, t wire.Token) (hostProcess, error) {
	r := h.r
	rec.Base, rec.Name = h.Base, h.Hostname
	data, err := r.encodeBoot(rec, t)
	if err != nil {
		return hostProcess{}, err
	}
	r.mu.Lock()
	h.agents++
	p := hostProcess{number: h.agents, stderr: path.Join(h.SessionDir(r.cfg.Session), r.fileName("stderr-%d", h.agents))}
	r.mu.Unlock()
	seq, err := r.Record(kind, h.Behind, record.What{Path: h.SessionDir(r.cfg.Session)})
	if err != nil {
		return hostProcess{}, err
	}
	if kind == record.KindHub {
		h.hubStarted.Store(int32(p.number))
	}
	err = r.retry(ctx, h.Host, fmt.Sprintf("the start of a %s on %s", kind, h.Hostname), func() error {
		ids, err := h.Gat.Submit(ctx, gat.JobSpec{
			Name:   jobName(r.cfg.Session),
			Argv:   []string{h.Binary, "agent", string(r.cfg.Session), "-"},
			Stdin:  data,
			Stderr: p.stderr,
		})
		if err == nil {
			p.id = ids[0]
		} else if errors.Is(err, gat.ErrUnsure) && ctx.Err() == nil && h.Has(ctx, p.stderr) {
			err = nil // it began: it joins, or is found to be late
		}
		return err
	})
	if err != nil {
		return hostProcess{}, err
	}
	return p, r.deps.Run.Ledger.Confirm(seq, func(w *record.What) { w.Job = string(p.id) })
}

// watchHub reports a hub that ends before the session does.
func (h *siteHost) watchHub(ctx context.Context, p hostProcess) {
	r := h.r
	status, ok := h.awaitEnd(ctx, p)
	if !ok || r.ending() {
		return
	}
	h.hubEnded.Store(int32(p.number))
	output := h.lastOutput(ctx, p.stderr)
	if err := host.Denied(r.site.Name, h.Hostname, output.Reason, status.Exit); err != nil {
		r.giveUp(err)
	} else if output.Text != "" {
		r.warn(fmt.Sprintf("the hub on %s ended: %s", h.Hostname, output.Text))
	}
}

// awaitEnd waits for the end of an agent's process, and reports whether it saw it.
func (h *siteHost) awaitEnd(ctx context.Context, p hostProcess) (gat.JobStatus, bool) {
	if p.id != "" {
		for status, err := range h.Gat.Watch(ctx, p.id) {
			if err == nil && status.State.Final() {
				return status, true
			}
		}
	}
	return gat.JobStatus{}, false
}

// lastOutput returns an agent's error output, or a note that the disk is full.
func (h *siteHost) lastOutput(ctx context.Context, file string) host.AgentOutput {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var b strings.Builder
	if err := h.Gat.Get(ctx, file, &b, 4096); err == nil && strings.TrimSpace(b.String()) != "" {
		if why, ok := process.Crashed(b.String()); ok {
			return host.AgentOutput{Text: why.Error()}
		}
		return host.ParseAgentOutput(b.String())
	}
	// Where the disk is full the complaint found no room either.
	if free, err := h.FreeNow(ctx); err == nil && free < host.MinFree {
		return host.AgentOutput{Text: fmt.Sprintf("no space left on device: %s has %d KiB free (%s)", h.Base, free>>10, host.ScratchHint)}
	}
	return host.AgentOutput{}
}
