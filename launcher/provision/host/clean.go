package host

import (
	"context"
	"errors"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// CleanOptions configure [Host.Clean].
type CleanOptions struct {
	Grace   time.Duration // how long hubs and pilots may take to exit by themselves
	Discard bool          // also remove a directory that has undelivered results
}

// Cleaned describes what remains on a host after [Host.Clean].
type Cleaned struct {
	Left []string // one line for each item that could not be removed
	Kept []string // the paths of the session's directories that remain because they have undelivered results
}

// Add adds the remains of another cleanup.
func (c *Cleaned) Add(other Cleaned) {
	c.Left = append(c.Left, other.Left...)
	c.Kept = append(c.Kept, other.Kept...)
}

// Clean ends the session's processes, and removes its files from the given base directories. Without bases it searches
// the host for the session's directory.
func (h *Host) Clean(ctx context.Context, session wire.SessionID, bases []string, o CleanOptions) (all Cleaned, err error) {
	if len(bases) == 0 {
		if bases, err = h.find(ctx, session); err != nil {
			return all, err
		}
	}
	var errs []error
	for _, base := range bases {
		one, err := h.cleanBase(ctx, SessionDir(base, session), o)
		all.Add(one)
		errs = append(errs, err)
	}
	return all, errors.Join(errs...)
}

func (h *Host) cleanBase(ctx context.Context, dir Dir, o CleanOptions) (c Cleaned, err error) {
	grace := strconv.Itoa(int(o.Grace / (100 * time.Millisecond)))
	out, err := h.Script(ctx, CleanScript, nil, dir.Base, dir.Name, grace, strconv.FormatBool(o.Discard))
	if err != nil {
		return c, gat.SiteErrorf(h.Name, "clean up: %w", err)
	}

	for line := range strings.Lines(string(out)) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), "left "); ok {
			c.Left = append(c.Left, h.Name+": "+text)
		}
		if line == "kept\n" && !o.Discard {
			c.Kept = []string{dir.Path()}
		}
	}

	if !strings.Contains(string(out), "end\n") {
		return c, gat.SiteErrorf(h.Name, "clean up: unexpected output %q", firstLine(out))
	}
	return c, nil
}

// ResultsDir returns the directory of a ledger entry for undelivered results. That is a session's directory, or a
// directory of parked results, whose path has the form BASE/results-SESSION/JOB.
func ResultsDir(recorded string) (dir Dir, isParked bool) {
	recorded = strings.ReplaceAll(recorded, string(os.PathSeparator), "/") // as recorded for the local site on Windows
	dir.Base = path.Dir(recorded)
	isParked = !sessiondir.IsName(path.Base(recorded))
	if isParked {
		dir.Base = path.Dir(dir.Base)
	}
	dir.Name = strings.TrimLeft(strings.TrimPrefix(recorded, dir.Base), "/")
	return dir, isParked
}

// ResultsScript is the script of [Host.Results].
var ResultsScript = InDir(`# Reports whether the directory has undelivered results that a hub can send.
set -- kept-*/bundle-* parked-*/bundle-*
can_be_sent() { [ -f "$1" ] && [ "${1##*/}" != bundle-unsendable ]; }
for f; do
	if can_be_sent "$f"; then
		echo yes
		break
	fi
done
exit 0
`)

// Results reports whether a directory of [ResultsDir] exists, and whether it has results that a launcher can download.
func (h *Host) Results(ctx context.Context, dir Dir) (exists, attachable bool, err error) {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	out, err := h.RunIn(ctx, dir, ResultsScript, nil)
	if errors.Is(err, ErrGone) {
		return false, false, nil
	}
	return true, string(out) == "yes\n", err
}

// find searches the host for base directories that contain the session's directory. It is needed when the
// launcher ended before it recorded the location.
func (h *Host) find(ctx context.Context, session wire.SessionID) ([]string, error) {
	out, err := h.Script(ctx, FindScript, nil, sessiondir.Name(session), h.Scratch)
	if err != nil {
		return nil, gat.SiteErrorf(h.Name, "search for the run's directory: %w", err)
	}
	if !strings.HasSuffix(string(out), "end\n") {
		return nil, gat.SiteErrorf(h.Name, "search for the run's directory: unexpected output %q", firstLine(out))
	}

	var bases []string
	for line := range strings.Lines(string(out)) {
		if base, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "base "); ok && path.IsAbs(base) {
			bases = append(bases, base)
		}
	}
	return bases, nil
}
