package host

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxHosts limits how many hosts behind a login host are prepared at a time.
const MaxHosts = 10

// maxUploads limits how many hosts behind a login host receive the pilot binary at a time. All uploads
// share one login, and they delay the messages of running pilots.
const maxUploads = 2

// maxFailedDownloads is the number of failed downloads from the hub after which a site's remaining hosts get an
// upload at once. A failure can take several seconds.
const maxFailedDownloads = 3

// InstallConfig configures the [Installer] of a site.
type InstallConfig struct {
	Session wire.SessionID
	Site    *sites.Site
	Lease   time.Duration // how long the session's directory lasts without the launcher

	// LoginHub and LoginPilots specify whether a hub and pilots will run on the login host. They are
	// checked against that host's policy.
	LoginHub, LoginPilots bool

	Placement Placement // checked by [Installer.CanPlace]

	Ledger   Ledger
	Binaries Finder
	Survey   *Survey // checks which hosts have the paths that the command uses; may be nil
	Progress Progress
	Probed   func(*Host) // is called after each probe; may be nil
	Log      *slog.Logger

	// Retry calls do, and repeats it after transient errors. Messages use step, such as "probing lab", to
	// describe it.
	Retry func(ctx context.Context, h *Host, step string, do func() error) error
}

// A Ledger records the resources of a site.
type Ledger interface {
	// Add records a resource that is about to be created, and returns the entry's number.
	Add(kind record.Kind, host string, what record.Details) (int, error)

	// Confirm records that the resource exists.
	Confirm(seq int, change func(*record.Details)) error
}

// Finder returns the pilot binary for a platform. See [binary.Finder].
type Finder interface {
	Find(ctx context.Context, platform string) (*binary.Binary, error)
}

// Progress receives the progress of an [Installer].
type Progress interface {
	State(record.SiteState)
	Answered(platform string)
	Sent(bytes int)
}

// An Installer prepares the hosts of one site for hubs and pilots. It finds scratch space, checks the
// administrator's policy and the paths that the command uses, and uploads the pilot binary. It records
// each resource in the [Ledger] before it creates it. It is safe for concurrent use on different hosts.
type Installer struct {
	cfg     InstallConfig
	uploads chan struct{} // semaphore that limits concurrent uploads to maxUploads

	failedDownloads atomic.Int32
	caches          sync.Map // has a key for each cache in the ledger: its host and its path
}

// NewInstaller returns the installer of a site.
func NewInstaller(cfg InstallConfig) *Installer {
	return &Installer{cfg: cfg, uploads: make(chan struct{}, maxUploads)}
}

// Probe inspects a host and creates the session's directory there, below scratch if that is set.
func (in *Installer) Probe(ctx context.Context, h *Host, scratch string) error {
	h.Scratch = scratch
	seq, err := in.cfg.Ledger.Add(record.KindDir, h.Behind, record.Details{Path: h.Scratch, Shared: h.Beside != ""})
	if err != nil {
		return err
	}

	digests := make(map[string]string)
	if b := in.readyBinary(ctx, UsualPlatform); b != nil {
		digests[UsualPlatform] = b.Digest
	}
	if err := in.cfg.Retry(ctx, h, "probing "+h.Name, func() error { return h.Probe(ctx, in.cfg.Session, in.cfg.Lease, digests) }); err != nil {
		return err
	}

	in.cfg.Progress.Answered(h.Platform)
	if in.cfg.Probed != nil {
		in.cfg.Probed(h)
	}
	if err := in.cfg.Ledger.Confirm(seq, func(w *record.Details) { w.Path = h.Dir().Path() }); err != nil {
		return err
	}
	return in.permitted(h)
}

// UsualPlatform is the platform that is assumed for a host until it has been probed.
const UsualPlatform = "linux/amd64"

// Platforms returns the platforms of remote hosts on which pilots run.
func Platforms() []string { return []string{UsualPlatform, "linux/arm64"} }

// Upload copies the pilot binary to a host, unless an earlier run has left it there. If keep is set, the
// binary outlives the session. A host with a [Host.Hub] downloads it from there if it can, so that the binary
// crosses the link to a site only once.
//
// If the session's directory has gone since the probe, for example because this machine has slept, Upload probes the
// host again.
func (in *Installer) Upload(ctx context.Context, h *Host, keep bool) error {
	err := in.upload(ctx, h, keep)
	if !errors.Is(err, ErrGone) {
		return err
	}
	if err := in.Probe(ctx, h, h.Scratch); err != nil {
		return err
	}
	return in.upload(ctx, h, keep)
}

func (in *Installer) upload(ctx context.Context, h *Host, keep bool) error {
	if keep {
		if err := in.recordCache(h, h.Base); err != nil {
			return err
		}
	}
	if h.CachedPilot != "" {
		h.SetPilot(cachedPilot(h.Dir(), h.CachedPilot))
		return nil
	}

	b, err := in.cfg.Binaries.Find(ctx, h.Platform)
	if err != nil {
		return gat.AtSite(h.Name, err)
	}

	if h.Unchecked {
		// The first probe had no digest, because the host has an unusual platform or the binary was not ready.
		if err := h.Probe(ctx, in.cfg.Session, in.cfg.Lease, map[string]string{h.Platform: b.Digest}); err != nil {
			return err
		}
		if h.CachedPilot != "" {
			h.SetPilot(cachedPilot(h.Dir(), h.CachedPilot))
			return nil
		}
	}

	if h.Behind == "" {
		in.cfg.Progress.State(record.SiteUploading)
	}

	x := installation{host: h, binary: b, keep: keep}
	if len(h.Hub.Hubs) > 0 && in.failedDownloads.Load() < maxFailedDownloads {
		err := x.download(ctx)
		if err == nil {
			return nil
		}
		in.failedDownloads.Add(1)
		in.cfg.Log.Info("cannot download the pilot from the hub", "host", h.Name, "error", err)
	}

	here := in.cfg.Site.Kind.Here && h.Behind == "" // on this machine, compressing takes much longer than copying
	if h.Behind != "" {
		select {
		case in.uploads <- struct{}{}:
			defer func() { <-in.uploads }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return in.cfg.Retry(ctx, h, "uploading the pilot to "+h.Name, func() error {
		return x.upload(ctx, h.Gzip && !here, in.cfg.Progress.Sent)
	})
}

// readyBinary returns the pilot binary, or nil if it is still being built.
func (in *Installer) readyBinary(ctx context.Context, platform string) *binary.Binary {
	ctx, cancel := timing.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	b, err := in.cfg.Binaries.Find(ctx, platform)
	if err != nil {
		return nil
	}
	return b
}

// permitted returns an error if a host's policy forbids the hub or pilots that would run
// there.
func (in *Installer) permitted(h *Host) error {
	hub := in.cfg.LoginHub
	pilots := in.cfg.LoginPilots
	if h.Behind != "" {
		hub = false
		pilots = true
	}
	d := h.Denial(hub, pilots)
	if d == nil {
		return nil
	}
	return &DeniedError{Site: in.cfg.Site.Name, Denial: d}
}
