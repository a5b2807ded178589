package cleanup

import (
	"context"
	"errors"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Results describes results of which a host has the only copy: results that a pilot stored there (parked)
// because it could not deliver them, or the output files of workers that ended after their launcher had
// died.
type Results struct {
	Run   string    `json:"run"`
	Host  string    `json:"host"`           // SITE, or SITE/HOST for a host behind the site's login host
	Path  string    `json:"path"`           // directory on the host
	Until time.Time `json:"until,omitzero"` // when the host removes the results; zero if unknown

	Action Action `json:"action"` // the action that [Run] took
}

// An Action is what [Run] does with [Results].
type Action string

// The actions.
const (
	Keep    Action = "keep"    // leave the results on the host
	Discard Action = "discard" // remove the results from the host
)

// isParked reports whether a resource is a known directory of parked results.
func isParked(m record.Resource) bool { return m.Kind == record.KindResults && m.Details.Path != "" }

// parkedDir returns a directory of parked results, whose recorded path has the form BASE/results-SESSION/JOB.
func parkedDir(m record.Resource) host.Dir {
	place := filepath.ToSlash(m.Details.Path)
	base := path.Dir(path.Dir(place))
	return host.Dir{Base: base, Name: strings.TrimLeft(strings.TrimPrefix(place, base), "/")}
}

// removeParked removes a directory of parked results, and its parents if they are empty.
func removeParked(ctx context.Context, files hostFiles, dir host.Dir) error {
	return files.remove(ctx, host.Dir{Base: dir.Base, Name: path.Dir(dir.Name)}, path.Base(dir.Name))
}

// sessionDir returns the directory of a run's session, given its parent.
func sessionDir(base string, run *record.Dir) host.Dir {
	return host.SessionDir(filepath.ToSlash(base), wire.SessionID(run.Name))
}

// errKept reports that a host is not cleaned, because its results are to be kept.
var errKept = errors.New("the host has results that were not fetched")

// A guard keeps or discards the results of which one host has the only copy, and records each action.
type guard struct {
	Options
	run       *record.Dir
	local     bool // the host is the local site
	discarded bool // the user has given up all results of the run
	done      []Results
	kept      map[int]bool // numbers of the ledger entries whose results remain on the host
}

// check looks for results in those subdirectories of dir whose names begin with prefix. It returns
// [errKept] if they must not be removed.
func (g *guard) check(ctx context.Context, h *host.Host, dir host.Dir, prefix string, until time.Time) error {
	names, err := filesOf(h, g.local).subdirs(ctx, dir, prefix)
	if err != nil || len(names) == 0 {
		return err
	}
	return g.decide(ctx, h.Name, Results{Path: dir.Path(), Until: until})
}

// decide records the action for results that exist on a host. It returns [errKept] if they must not be removed.
func (g *guard) decide(ctx context.Context, hostName string, r Results) error {
	r.Run, r.Host, r.Action = g.run.Name, hostName, Keep
	if g.discarded || g.discards(ctx, r.Run, r.Host) {
		r.Action = Discard
	}

	g.done = append(g.done, r)
	if r.Action == Keep {
		return errKept
	}
	return nil
}

// checkFinished looks for the output files of workers that have ended in a session's directory.
func (g *guard) checkFinished(ctx context.Context, h *host.Host, dirs []dirLocation) error {
	for _, d := range dirs {
		if d.base == "" {
			continue // no pilot was started there
		}
		if err := g.check(ctx, h, sessionDir(d.base, g.run), sessiondir.FinishedPrefix, time.Time{}); err != nil {
			return err
		}
	}
	return nil
}

// removeParked removes the undelivered results that pilots stored on a host, if the user gives them up.
func (g *guard) removeParked(ctx context.Context, h *host.Host, made []record.Resource) error {
	for _, m := range made {
		if !isParked(m) {
			continue
		}
		err := g.check(ctx, h, parkedDir(m), "", m.Details.Until)
		if errors.Is(err, errKept) {
			g.kept[m.Seq] = true
			continue
		}
		if err != nil {
			return err
		}

		if err := removeParked(ctx, filesOf(h, g.local), parkedDir(m)); err != nil {
			return gat.SiteErrorf(h.Name, "remove %s: %w", m.Details.Path, err)
		}
	}
	return nil
}
