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
	"github.com/zorilla-grid/zorilla/launcher/denial"
	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/bootrecord"
	"github.com/zorilla-grid/zorilla/pilot/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/worker"
)

// HubNice is the priority that hubs take: the lowest.
const HubNice = 19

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
	boot := r.bootRecord("hub")
	boot.Socket, boot.Nice, boot.Publish = r.hubSocket(), HubNice, h.publish
	boot.HubCPU, boot.HubBandwidth = uint32(r.site.HubCPU), uint64(r.site.HubBandwidth)
	if r.site.PublicPort() != 0 {
		boot.Program = r.s.Program
	}
	p, err := h.startAgent(ctx, runs.KindHub, boot, t)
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
	boot := r.bootRecord("pilot")
	boot.Hubs, boot.Walltime = h.hubs, max(boot.Walltime, bootrecord.Duration(h.walltime))
	if h.Behind != "" && len(h.hubs) > 0 {
		r.s.Cloud.AwaitPublicHub(ctx, r.site, r.s.Sites)
		boot.Hubs = r.withPublicHubs(h.hubs)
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
		boot.Socket = r.pilotSocket(number)
	}
	if number == 0 {
		if err := h.recordKept(boot); err != nil {
			return err
		}
	}
	s := h.newStart()
	boot.Start = s.number
	p, err := h.startAgent(ctx, runs.KindPilot, boot, *token)
	if err != nil {
		return err
	}
	r.change(func(c *runs.SiteChanged) { c.Submitted++ })
	if h.rental == nil { // an instance whose pilot does not join is replaced
		r.wg.Go(func() { s.watch(h.life(), p) })
	}
	if len(h.hubs) == 0 {
		r.wg.Go(func() { h.stayAttached(r.s.Life, boot.Socket, make(chan error, 1)) })
	}
	return nil
}

// recordKept writes into the ledger what pilots leave in the host's scratch for later runs.
func (h *siteHost) recordKept(boot bootrecord.Record) (err error) {
	if boot.KeepFiles {
		_, err = h.r.Record(runs.KindFiles, h.Behind, runs.What{Path: path.Join(h.Base, sessiondir.FilesName), Keep: true, Cache: boot.Cache > 0})
	}
	if boot.KeepPackages && err == nil {
		_, err = h.r.Record(runs.KindPackages, h.Behind, runs.What{Path: path.Join(h.Base, "packages"), Keep: true, Cache: boot.Cache > 0})
	}
	return err
}

// bootRecord returns the settings that all hubs, or all pilots, of the site start with.
func (r *Site) bootRecord(role string) bootrecord.Record {
	boot := bootrecord.Record{Role: role}
	site := r.site
	boot.Session, boot.Site = r.s.ID, site.Name
	boot.Pin = r.s.Pin
	boot.Slots, boot.Cores, boot.Memory, boot.Disk, boot.GPUs = site.Slots, site.Cores, site.Memory, site.Disk, site.GPUs
	if site.Chosen {
		boot.Cores = 0 // all that the scheduler grants
	}
	boot.Lease, boot.Alone = bootrecord.Duration(r.patience()), bootrecord.Duration(r.lease())
	boot.Verbose = r.s.Verbose
	if boot.Role == "pilot" {
		boot.Setup, boot.SetupAt, boot.Programs = site.Setup, site.SetupAt, r.s.Programs
		boot.JobNetwork = r.s.JobNetwork
		boot.Cache, boot.KeepFiles, boot.KeepPackages = site.Cache, site.KeepsFiles(), site.KeepsFiles() && r.s.Installed != ""
		if !r.gpusChosen.Load() {
			boot.GPUModel = site.GPUModel
		}
	}
	boot.StopBefore = bootrecord.Duration(site.StopBefore)
	boot.Walltime = bootrecord.Duration(site.Walltime)
	if !r.s.OneJob { // else the pilots leave with the job
		boot.ManyJobs, boot.Idle = true, bootrecord.Duration(r.s.Idle)
	}
	r.kind.configure(&boot)
	return boot
}

// encodeBoot encodes a boot record with the token that its agent joins by.
func (s *Shared) encodeBoot(boot bootrecord.Record, t wire.Token) ([]byte, error) {
	if err := s.Keys.AddToken(boot.Site, t); err != nil {
		s.Log.Warn("token not saved", "error", err)
	}
	boot.Token, boot.Secret = t.Name, hex.EncodeToString(t.Secret)
	return boot.Encode()
}

// A process is that of an agent on a host.
type process struct {
	id     gat.JobID // empty when the answer that named it was lost
	number int       // among the agents of its host, from 1
	stderr string    // path of the file
}

// startAgent starts a hub or a pilot on the host.
func (h *siteHost) startAgent(ctx context.Context, kind runs.Kind, boot bootrecord.Record, t wire.Token) (process, error) {
	r := h.r
	boot.Base, boot.Name = h.Base, h.Hostname
	data, err := r.s.encodeBoot(boot, t)
	if err != nil {
		return process{}, err
	}
	r.mu.Lock()
	h.agents++
	p := process{number: h.agents, stderr: path.Join(h.SessionDir(r.s.ID), r.fileName("stderr-%d", h.agents))}
	r.mu.Unlock()
	seq, err := r.Record(kind, h.Behind, runs.What{Path: h.SessionDir(r.s.ID)})
	if err != nil {
		return process{}, err
	}
	if kind == runs.KindHub {
		h.hubStarted.Store(int32(p.number))
	}
	err = r.retry(ctx, h.Host, fmt.Sprintf("the start of a %s on %s", kind, h.Hostname), func() error {
		ids, err := h.Gat.Submit(ctx, gat.JobSpec{
			Name:   "zorilla-" + string(r.s.ID),
			Argv:   []string{h.Binary, "agent", string(r.s.ID), "-"},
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
		return process{}, err
	}
	return p, r.s.Run.Ledger.Confirm(seq, func(w *runs.What) { w.Job = string(p.id) })
}

// watchHub reports a hub that ends before the session does.
func (h *siteHost) watchHub(ctx context.Context, p process) {
	r := h.r
	status, ok := h.awaitEnd(ctx, p)
	if !ok || r.ending() {
		return
	}
	h.hubEnded.Store(int32(p.number))
	text := h.lastOutput(ctx, p.stderr)
	if err := denial.In(r.site.Name, h.Hostname, text, status.Exit); err != nil {
		r.giveUp(err)
	} else if text != "" {
		r.warn(fmt.Sprintf("the hub on %s ended%s", h.Hostname, text))
	}
}

// awaitEnd waits for the end of an agent's process, and reports whether it saw it.
func (h *siteHost) awaitEnd(ctx context.Context, p process) (gat.JobStatus, bool) {
	if p.id != "" {
		for status, err := range h.Gat.Watch(ctx, p.id) {
			if err == nil && status.State.Final() {
				return status, true
			}
		}
	}
	return gat.JobStatus{}, false
}

// lastOutput returns an agent's error output, or a note that the disk is full, after a colon.
func (h *siteHost) lastOutput(ctx context.Context, file string) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var b strings.Builder
	if err := h.Gat.Get(ctx, file, &b, 4096); err == nil && strings.TrimSpace(b.String()) != "" {
		if why, ok := worker.Crashed(b.String()); ok {
			return fmt.Sprintf(": %v", why)
		}
		return ": " + strings.TrimSpace(b.String())
	}
	// Where the disk is full the complaint found no room either.
	if free, err := h.FreeNow(ctx); err == nil && free < host.MinFree {
		return fmt.Sprintf(": no space left on device: %s has %d KiB free (%s)", h.Base, free>>10, host.ScratchHint)
	}
	return ""
}
