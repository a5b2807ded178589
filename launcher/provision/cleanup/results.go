package cleanup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Results describes undelivered results, of which a host has the only copy.
type Results struct {
	Run   string    `json:"run"`
	Host  string    `json:"host"`           // SITE, or SITE/HOST for a host behind the site's login host
	Path  string    `json:"path"`           // directory on the host
	Until time.Time `json:"until,omitzero"` // when the host removes the results; zero if unknown

	Action Action `json:"action"` // the action that [Run] took

	// Attach names a run for which "zorilla attach" downloads results. It is empty if there is none, as for a Python pool.
	Attach string `json:"attach,omitempty"`
}

// An Action is what [Run] does with [Results].
type Action string

// The actions.
const (
	Keep    Action = "keep"    // leave the results on the host
	Discard Action = "discard" // remove the results from the host
)

// errKept reports that a host is not cleaned, because its results are to be kept.
var errKept = errors.New("the host has results that were not fetched")

// A guard keeps or discards the results of which one host has the only copy, and records each action.
type guard struct {
	Options
	run       *record.Dir
	local     bool // the host is the local site
	discarded bool // the user has given up all results of the run
	succeeded bool // the launcher has stored all results, so a hub can have only copies
	done      []Results
	kept      map[int]bool // numbers of the ledger entries whose results remain on the host
}

// decide records the action for results that exist on a host. It returns [errKept] if they must not be removed.
func (g *guard) decide(ctx context.Context, hostName string, r Results) error {
	r.Run = g.run.Name
	r.Host = hostName
	r.Action = Keep
	if g.discarded || g.discards(ctx, r.Run, r.Host) {
		r.Action = Discard
	}

	g.done = append(g.done, r)
	if r.Action == Keep {
		return errKept
	}
	return nil
}

// clean ends the run's processes on a host, and removes its directory from the given bases. A directory with
// undelivered results remains, unless the user discards them.
func (g *guard) clean(ctx context.Context, h *host.Host, bases []string, made []record.Resource) error {
	session := wire.SessionID(g.run.Name)
	cleaned, err := h.Clean(ctx, session, bases, host.CleanOptions{Discard: g.succeeded})
	for _, dir := range cleaned.Kept {
		if g.decide(ctx, h.Name, Results{Path: dir}) == nil {
			again, discardErr := h.Clean(ctx, session, []string{path.Dir(dir)}, host.CleanOptions{Discard: true})
			cleaned.Add(again)
			err = errors.Join(err, discardErr)
			continue
		}

		g.keep(dir, made)
	}

	if err == nil && len(cleaned.Left) > 0 {
		return fmt.Errorf("could not remove %v", cleaned.Left)
	}
	return err
}

// cleanLocal is [guard.clean] for the site on this machine, whose processes have ended. It needs no shell.
func (g *guard) cleanLocal(ctx context.Context, site string, made []record.Resource) error {
	var dirs []string
	for _, m := range made {
		if m.Kind == record.KindDir && m.Details.Path != "" {
			dirs = append(dirs, m.Details.Path)
		}
	}
	slices.Sort(dirs)

	var errs []error
	for _, dir := range slices.Compact(dirs) {
		place := held.InDir(site, dir)
		mayBeOnlyCopy := !g.succeeded && !place.IsEmpty()
		if mayBeOnlyCopy && g.decide(ctx, site, Results{Path: dir}) != nil {
			g.keep(dir, made)
		} else {
			place.Discard()
		}
		errs = append(errs, sessiondir.Remove(filepath.Dir(dir), wire.SessionID(g.run.Name)))
	}
	return errors.Join(errs...)
}

// keep records that a session's directory remains.
func (g *guard) keep(dir string, made []record.Resource) {
	for _, m := range made {
		isDir := m.Kind == record.KindDir || m.Kind == record.KindResults
		if isDir && m.Details.Path == dir {
			g.kept[m.Seq] = true
		}
	}
}

// removeParked removes the results in the second location of package held, if the user gives them up.
func (g *guard) removeParked(ctx context.Context, h *host.Host, made []record.Resource) error {
	files := filesOf(h, g.local)
	for _, m := range made {
		dir, isParked := host.ResultsDir(m.Details.Path)
		if !m.HasResults() || !isParked {
			continue
		}

		exists, err := files.exists(ctx, dir)
		if err != nil {
			return err
		}
		if exists && g.decide(ctx, h.Name, Results{Path: dir.Path(), Until: m.Details.Until}) != nil {
			g.kept[m.Seq] = true
			continue
		}

		if err := files.remove(ctx, host.Dir{Base: dir.Base, Name: path.Dir(dir.Name)}, path.Base(dir.Name)); err != nil {
			return gat.SiteErrorf(h.Name, "remove %s: %w", m.Details.Path, err)
		}
	}
	return nil
}
