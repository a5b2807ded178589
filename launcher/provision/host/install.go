package host

import (
	"context"
	"io"
	"log/slog"
	"path"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file gets the hosts of a site ready for agents: it finds scratch space, reads the
// host's policy, looks for the paths of the command, and brings the pilot binary.
//
// What it makes goes into the ledger first. It starts nothing and removes nothing.

// MaxHosts is how many hosts behind a site's own are to be brought up at once.
const MaxHosts = 10

// maxUploads is how many of them are sent the pilot at once. All goes over one login, and what
// pilots that are up say waits behind it.
const maxUploads = 2

// InstallConfig is what the installers of all sites share.
type InstallConfig struct {
	ID     wire.SessionID
	Ledger *record.Ledger
	Pilots Finder
	Survey *Survey // may be nil
	Log    *slog.Logger
}

// Finder returns the pilot binary for a platform. See [binary.Finder].
type Finder interface {
	Find(ctx context.Context, platform string) (*binary.Binary, error)
}

// Site is what an installer needs of the site that its hosts belong to.
type Site interface {
	Spec() *sites.Site
	AtLogin() (hub, pilots bool) // which agents run on the host that is logged in to
	Patience() time.Duration     // how long what is made there stays without a sign of life

	// Record writes into the ledger what is about to be made.
	Record(kind record.Kind, host string, what record.What) (int, error)

	// Retry repeats a step after transient errors.
	Retry(ctx context.Context, h *Host, what string, do func() error) error

	// These take the progress.
	State(state record.SiteState)
	Answered(platform string)
	Sent(bytes int)
}

// An Installer works on the hosts of one site. It is safe for concurrent use on different hosts.
type Installer struct {
	session InstallConfig
	site    Site
	uploads chan struct{} // a semaphore
}

// NewInstaller makes the installer of a site.
func NewInstaller(session InstallConfig, site Site) *Installer {
	return &Installer{session, site, make(chan struct{}, maxUploads)}
}

// Equip finds scratch space on a host and brings the pilot binary there. With keep the binary
// outlives the session.
func (in *Installer) Equip(ctx context.Context, h *Host, keep bool) error {
	if h.Behind == "" {
		in.site.State(record.SiteProbing)
	}
	if err := in.LookAt(ctx, h, in.site.Spec().Scratch); err != nil {
		return err
	}
	return in.Bring(ctx, h, keep)
}

// LookAt probes a host and makes the session's directory there, below scratch if that is set.
func (in *Installer) LookAt(ctx context.Context, h *Host, scratch string) error {
	h.Scratch = scratch
	seq, err := in.site.Record(record.KindDir, h.Behind, record.What{Path: h.Scratch})
	if err != nil {
		return err
	}
	digests := make(map[string]string)
	if b := in.atHand(ctx, UsualPlatform); b != nil {
		digests[UsualPlatform] = b.Digest
	}
	if err := in.site.Retry(ctx, h, "the look at "+h.Name, func() error { return h.Look(ctx, in.session.ID, in.site.Patience(), digests) }); err != nil {
		return err
	}
	in.site.Answered(h.Platform)
	if err := in.session.Ledger.Confirm(seq, func(w *record.What) { w.Path = h.SessionDir(in.session.ID) }); err != nil {
		return err
	}
	return in.permitted(h)
}

// UsualPlatform is the one that hosts are taken for before they are looked at.
const UsualPlatform = "linux/amd64"

// Bring uploads the pilot binary to a host, unless an earlier run has left it there.
func (in *Installer) Bring(ctx context.Context, h *Host, keep bool) error {
	if h.CachedPilot != "" {
		h.Binary = h.CachedPilot
		return nil
	}
	b, err := in.session.Pilots.Find(ctx, h.Platform)
	if err != nil {
		return gat.AtSite(h.Name, err)
	}
	if keep && h.Platform != UsualPlatform {
		// Whether this one is kept there has not been asked yet.
		if err := h.Look(ctx, in.session.ID, in.site.Patience(), map[string]string{h.Platform: b.Digest}); err != nil {
			return err
		}
		if h.CachedPilot != "" {
			h.Binary = h.CachedPilot
			return nil
		}
	}
	if keep {
		what := record.What{Path: path.Join(h.Base, "pilot-"+b.Digest), Digest: b.Digest, Keep: true}
		if _, err := in.site.Record(record.KindBinary, h.Behind, what); err != nil {
			return err
		}
	}
	if h.Behind == "" {
		in.site.State(record.SiteUploading)
	}
	data, err := readBinary(b)
	if err != nil {
		return err
	}
	if h.Behind != "" {
		select {
		case in.uploads <- struct{}{}:
			defer func() { <-in.uploads }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return in.site.Retry(ctx, h, "the upload of the pilot to "+h.Name, func() error {
		return h.Put(ctx, in.session.ID, in.site.Patience(), data, keep, in.site.Sent)
	})
}

// atHand returns the pilot binary, or nil if it is still being built.
func (in *Installer) atHand(ctx context.Context, platform string) *binary.Binary {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	b, err := in.session.Pilots.Find(ctx, platform)
	if err != nil {
		return nil
	}
	return b
}

func readBinary(b *binary.Binary) (PilotBinary, error) {
	f, err := b.Open()
	if err != nil {
		return PilotBinary{}, err
	}
	defer f.Close()
	raw, err := io.ReadAll(f)
	return PilotBinary{Raw: raw, Digest: b.Digest, Gzip: b.Gzip}, err
}

// permitted returns an error if a host's policy forbids the hub or pilots that would run
// there.
func (in *Installer) permitted(h *Host) error {
	hub, pilots := in.site.AtLogin()
	if h.Behind != "" {
		hub, pilots = false, true
	}
	d := h.Denial(hub, pilots)
	if d == nil {
		return nil
	}
	return &DeniedError{Site: in.site.Spec().Name, Denial: d}
}
