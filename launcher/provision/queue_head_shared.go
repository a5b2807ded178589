package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// A sharedDir is a cluster's shared directory; see shared.go.
type sharedDir struct {
	*host.Host         // the head node's own Host if the scratch directory is shared
	startsPilots bool  // see [SharedPlan]
	limit        int64 // see [boot.Record.SharedLimit]
}

// configure tells a hub or pilot where results wait.
func (d *sharedDir) configure(rec *boot.Record) {
	rec.Shared = d.Dir().Path()
	rec.SharedLimit = d.limit
}

// errBeganWithout is the reason why a site has no shared directory after an attach.
var errBeganWithout = errors.New("the run began without a shared directory")

// planShared returns the plan for the site's shared directory. A later launcher of the session uses the place that the
// first one has chosen, because the results are there.
func (h *siteHost) planShared() SharedPlan {
	s := h.site
	plan := PlanShared(s.config, &h.Facts)
	if plan.IsScratch || s.config.Shared != "" {
		return plan
	}

	earlier := s.ledger.open("", func(m record.Resource) bool { return m.Details.Shared && m.Confirmed })
	switch {
	case len(earlier) > 0:
		base := path.Dir(earlier[len(earlier)-1].Details.Path)
		plan.Places = []string{path.Dir(base)}
	case s.earlier != nil && s.earlier.HasHub && !plan.StartsPilots: // that hub would not read a new directory
		plan.Places = nil
		plan.WhyNone = cmp.Or(plan.WhyNone, errBeganWithout)
	}
	return plan
}

// createShared creates the site's shared directory, and sets h.shared. If no place is usable, it records the risk, and
// fails only if the pilots were to start from there.
func (h *siteHost) createShared(ctx context.Context, plan SharedPlan) error {
	s := h.site
	defer h.noteRoom()
	if plan.IsScratch {
		h.shared = &sharedDir{Host: h.Host, startsPilots: plan.StartsPilots}
		return nil
	}

	why := plan.WhyNone
	for _, place := range plan.Places {
		dir, err := h.probeShared(ctx, place, plan.StartsPilots)
		if refusal, ok := errors.AsType[*host.UnusableError](err); ok {
			why = refusal
			continue
		}
		if err != nil {
			return err
		}

		h.shared = &sharedDir{Host: dir, startsPilots: plan.StartsPilots}
		if dir.InHomeDir && s.config.Shared == "" {
			h.shared.limit = HomeLimit
		}
		return nil
	}

	if plan.StartsPilots {
		return NoSharedError(s.Name(), why)
	}
	if plan.HoldsToken {
		return NoTokenFileError(s.Name(), why)
	}
	if why != nil {
		s.setRisk(why)
	}
	return nil
}

// probeShared creates the session's directory below place, or finds it there.
func (h *siteHost) probeShared(ctx context.Context, place string, startsPilots bool) (*host.Host, error) {
	s := h.site
	dir := &host.Host{Name: h.Name, Gat: h.Gat, Beside: path.Dir(h.Dir().Base), OnlyData: !startsPilots}
	err := s.installer.Probe(ctx, dir, place)
	if _, refused := errors.AsType[*host.UnusableError](err); refused {
		planned := s.ledger.open("", func(m record.Resource) bool { return m.Details.Shared && !m.Confirmed && m.Details.Path == place })
		err = cmp.Or(s.ledger.removeAll(planned, "never created"), err)
	}
	return dir, err
}

// restoreShared creates the shared directory again if it is gone, unless it is restored together with the pilot binary or
// the scratch directory. The run continues without it if that is no longer possible.
func (h *siteHost) restoreShared(ctx context.Context) error {
	s := h.site
	if h.shared == nil || h.shared.startsPilots || h.shared.Host == h.Host {
		return nil
	}

	var exists bool
	err := s.login.retry(ctx, h.Host, "checking the shared directory on "+h.Hostname, func() (err error) {
		exists, err = h.shared.HasDir(ctx)
		return err
	})
	if err != nil || exists {
		return err
	}

	h.suspectLosses(ctx, wire.ReasonDirectoryGone)
	fresh, err := h.probeShared(ctx, h.shared.Scratch, false)
	if refusal, ok := errors.AsType[*host.UnusableError](err); ok {
		s.setRisk(refusal)
		return nil
	}
	if err != nil {
		return err
	}

	hasMoved := fresh.Dir() != h.shared.Dir()
	h.moveTo(h.shared.Host, fresh.Dir())
	if hasMoved || s.config.Kind.ReadableSpool {
		h.sharedReplaced()
	}
	return nil
}

// cleanShared removes the shared directories that any launcher of the session has created, or was about to create. One
// with undelivered results remains.
func (h *siteHost) cleanShared(ctx context.Context) (all host.Cleaned, err error) {
	s := h.site
	done := h.Bases()
	for _, m := range s.ledger.open(h.Behind, func(m record.Resource) bool { return m.Details.Shared }) {
		place := &host.Host{Name: h.Name, Gat: h.Gat}
		var bases []string
		switch base := path.Dir(m.Details.Path); {
		case !m.Confirmed:
			place.Scratch = m.Details.Path // search there
		case slices.Contains(done, base):
			continue
		default:
			bases = []string{base}
			done = append(done, base)
		}

		cleaned, err := place.Clean(ctx, s.cfg.Session, bases, host.CleanOptions{Discard: s.owner.discards.Load()})
		all.Add(cleaned)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// sharedPath returns the path of the site's shared directory, or "". The site's setup must have ended.
func (s *Site) sharedPath() string {
	for _, h := range s.allHosts() {
		if h.shared != nil {
			return h.shared.Dir().Path()
		}
	}
	return ""
}

// NoteSharedUnusable records that a hub or pilot cannot write to the site's shared directory. It does not block.
func (s *Site) NoteSharedUnusable(by wire.Peer) {
	if by.Role == wire.RoleHub || !s.traits.Hub {
		s.setRisk(errors.New("its shared directory is full or not writable"))
		return
	}
	text := fmt.Sprintf("results of site %s are lost if its hub dies, because its nodes cannot write to the shared directory", s.Name())
	s.risk.CompareAndSwap(nil, &text)
}

// setRisk records why the site has no usable shared directory. The statement that a job can continue without the launcher
// includes that. A site without a hub gets no such statement, so it warns once.
func (s *Site) setRisk(why error) {
	text := ResultsRisk(s.config, why)
	isFirst := s.risk.Swap(&text) == nil
	if isFirst && !s.traits.Hub {
		s.status.warnWithCode(record.WarnResultsAtRisk, hint.Add(text, SharedHint(s.Name())))
	}
}

// noteRoom tells the user of a cluster without a hub that its results depend on the room in the shared directory. The
// directory may fill up after the user has left, when no warning can arrive.
func (h *siteHost) noteRoom() {
	if h.shared == nil || h.site.traits.Hub {
		return
	}

	room := "your quota"
	if h.shared.limit > 0 {
		room = "your quota or " + bytesize.Format(h.shared.limit)
	}
	text := "without a hub, results wait only in %s; while this machine is offline, those that exceed %s are lost when their pilot exits"
	h.site.status.noteWithCode(record.NoteNeedsRoom, fmt.Sprintf(text, h.shared.Dir().Base, room))
}

// Risk says what endangers the results that wait at a cluster, as a clause. It returns "" if they are in a shared
// directory, and for other kinds of site. It does not block.
func (s *Site) Risk() string {
	if text := s.risk.Load(); text != nil {
		return *text
	}
	return ""
}
