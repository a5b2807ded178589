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
	return h.startAgent(ctx, runs.KindHub, boot, t)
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
	if err := h.startAgent(ctx, runs.KindPilot, boot, *token); err != nil {
		return err
	}
	r.change(func(c *runs.SiteChanged) { c.Submitted++ })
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

// startAgent starts a hub or a pilot on the host and watches over it.
func (h *siteHost) startAgent(ctx context.Context, kind runs.Kind, boot bootrecord.Record, t wire.Token) error {
	r := h.r
	boot.Base, boot.Name = h.Base, h.Hostname
	data, err := r.s.encodeBoot(boot, t)
	if err != nil {
		return err
	}
	r.mu.Lock()
	h.agents++
	number := h.agents
	stderrFile := path.Join(h.SessionDir(r.s.ID), r.fileName("stderr-%d", number))
	r.mu.Unlock()
	seq, err := r.Record(kind, h.Behind, runs.What{Path: h.SessionDir(r.s.ID)})
	if err != nil {
		return err
	}
	if kind == runs.KindHub {
		h.hubStarted.Store(int32(number))
	}
	var id gat.JobID
	err = r.retry(ctx, h.Host, fmt.Sprintf("the start of a %s on %s", kind, h.Hostname), func() error {
		ids, err := h.Gat.Submit(ctx, gat.JobSpec{
			Name:   "zorilla-" + string(r.s.ID),
			Argv:   []string{h.Binary, "agent", string(r.s.ID), "-"},
			Stdin:  data,
			Stderr: stderrFile,
		})
		if err == nil {
			id = ids[0]
		} else if errors.Is(err, gat.ErrUnsure) && ctx.Err() == nil && h.Has(ctx, stderrFile) {
			err = nil // it began: it joins, or is found to be late
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := r.s.Run.Ledger.Confirm(seq, func(w *runs.What) { w.Job = string(id) }); err != nil {
		return err
	}
	if h.rental == nil || kind == runs.KindHub { // an instance whose pilot does not join is replaced
		r.wg.Go(func() { h.watch(h.life(), kind, id, number, stderrFile) })
	}
	return nil
}

// watch reports an agent that ends too early or never joins.
func (h *siteHost) watch(ctx context.Context, kind runs.Kind, id gat.JobID, number int, stderrFile string) {
	r := h.r
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, late := time.Now(), make(chan struct{})
	timer := time.AfterFunc(joinPatience, func() { close(late) })
	defer timer.Stop()
	if kind == runs.KindPilot {
		r.wg.Go(func() {
			select {
			case <-late:
				if r.outstanding(began) {
					h.neverJoined(fmt.Sprintf("was started and did not join within %v", joinPatience), h.lastOutput(ctx, stderrFile))
				}
			case <-ctx.Done():
			}
		})
	}
	if id == "" { // the answer that named it was lost
		select {
		case <-late:
		case <-ctx.Done():
		}
		return
	}
	for status, err := range h.Gat.Watch(ctx, id) {
		if err != nil || !status.State.Final() {
			continue
		}
		if kind == runs.KindHub && !r.ending() {
			h.hubEnded.Store(int32(number))
			text := h.lastOutput(ctx, stderrFile)
			if err := denial.In(r.site.Name, h.Hostname, text, status.Exit); err != nil {
				r.giveUp(err)
			} else if text != "" {
				r.warn(fmt.Sprintf("the hub on %s ended%s", h.Hostname, text))
			}
		}
		if kind == runs.KindPilot && r.outstanding(began) && timer.Stop() {
			text := h.lastOutput(ctx, stderrFile)
			if err := denial.In(r.site.Name, h.Hostname, text, status.Exit); err != nil {
				r.pilotFailed(err)
			} else {
				h.neverJoined("ended before it joined", text)
			}
		}
	}
}

// neverJoined handles a pilot that did not join. It replaces one that was killed or stopped
// for too long. It does not replace one that printed an error, since the next would fail too.
func (h *siteHost) neverJoined(what, output string) {
	r := h.r
	if output == "" || strings.Contains(output, bootrecord.LeaseEnded) {
		r.mu.Lock()
		again := r.replacePilot(h, fmt.Sprintf("a pilot on %s %s", h.Hostname, what))
		if again {
			r.gaveUp++
		}
		r.mu.Unlock()
		if again {
			return
		}
	}
	r.pilotFailed(fmt.Errorf("site %s: a pilot on %s %s%s", r.site.Name, h.Hostname, what, output))
}

// outstanding reports whether a pilot that was started at a time may not have joined yet.
func (r *Site) outstanding(started time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.finishing && started.After(r.allJoined) && r.status.Submitted > r.joined+r.gaveUp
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
