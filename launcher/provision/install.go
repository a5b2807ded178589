package provision

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/bundle"
	"github.com/zorilla-grid/zorilla/launcher/denial"
	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/launcher/runs"
)

// An installer probes the hosts of a site and puts the pilot binary there.
type installer struct {
	r       *Site
	uploads chan struct{} // a semaphore for uploads to hosts behind the site's own
}

// equip finds scratch space on a host and brings the pilot binary there. With keep the binary
// outlives the session.
func (in *installer) equip(ctx context.Context, h *host.Host, keep bool) error {
	if h.Behind == "" {
		in.r.state("probing")
	}
	if err := in.lookAt(ctx, h, in.r.site.Scratch); err != nil {
		return err
	}
	return in.bring(ctx, h, keep)
}

// lookAt probes a host and makes the session's directory there, below scratch if that is set.
func (in *installer) lookAt(ctx context.Context, h *host.Host, scratch string) error {
	r := in.r
	h.Scratch = scratch
	seq, err := r.Record(runs.KindDir, h.Behind, runs.What{Path: h.Scratch})
	if err != nil {
		return err
	}
	digests := make(map[string]string)
	if b := in.atHand(ctx, usualPlatform); b != nil {
		digests[usualPlatform] = b.Digest
	}
	if err := r.retry(ctx, h, "the look at "+h.Name, func() error { return h.Look(ctx, r.s.ID, r.patience(), digests) }); err != nil {
		return err
	}
	r.heard()
	if err := r.s.Run.Ledger.Confirm(seq, func(w *runs.What) { w.Path = h.SessionDir(r.s.ID) }); err != nil {
		return err
	}
	r.change(func(c *runs.SiteChanged) { c.Platform = h.Platform })
	return in.permitted(h)
}

// usualPlatform is the one that hosts are taken for before they are looked at.
const usualPlatform = "linux/amd64"

// bring uploads the pilot binary to a host, unless an earlier run has left it there.
func (in *installer) bring(ctx context.Context, h *host.Host, keep bool) error {
	r := in.r
	if h.Kept != "" {
		h.Binary = h.Kept
		return nil
	}
	b, err := r.s.Pilots.Find(ctx, h.Platform)
	if err != nil {
		return fmt.Errorf("site %s: %w", h.Name, err)
	}
	if keep && h.Platform != usualPlatform {
		// Whether this one is kept there has not been asked yet.
		if err := h.Look(ctx, r.s.ID, r.patience(), map[string]string{h.Platform: b.Digest}); err != nil {
			return err
		}
		if h.Kept != "" {
			h.Binary = h.Kept
			return nil
		}
	}
	if keep {
		what := runs.What{Path: path.Join(h.Base, "pilot-"+b.Digest), Digest: b.Digest, Keep: true}
		if _, err := r.Record(runs.KindBinary, h.Behind, what); err != nil {
			return err
		}
	}
	if h.Behind == "" {
		r.state("uploading")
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
	return r.retry(ctx, h, "the upload of the pilot to "+h.Name, func() error {
		return h.Put(ctx, r.s.ID, r.patience(), data, keep, func(n int) { r.moved(n, 0) })
	})
}

// atHand returns the pilot binary, or nil if it is still being built.
func (in *installer) atHand(ctx context.Context, platform string) *bundle.Binary {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	b, err := in.r.s.Pilots.Find(ctx, platform)
	if err != nil {
		return nil
	}
	return b
}

func readBinary(b *bundle.Binary) (host.PilotBinary, error) {
	f, err := b.Open()
	if err != nil {
		return host.PilotBinary{}, err
	}
	defer f.Close()
	raw, err := io.ReadAll(f)
	return host.PilotBinary{Raw: raw, Digest: b.Digest, Gzip: b.Gzip}, err
}

// permitted returns an error if a host's policy forbids the hub or pilots that would run
// there.
func (in *installer) permitted(h *host.Host) error {
	hub, pilots := in.r.site.AtLogin()
	if h.Behind != "" {
		hub, pilots = false, true
	}
	d := h.Denial(hub, pilots)
	if d == nil {
		return nil
	}
	return &denial.Error{Site: in.r.site.Name, Denial: d}
}
