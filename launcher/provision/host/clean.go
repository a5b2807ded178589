package host

import (
	"context"
	"errors"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Clean removes the session's processes and files from the given base directories, and returns one line for each item
// that remains. It first waits up to grace for hubs and pilots to exit by themselves. Without bases it searches the
// host for the session's directory.
func (h *Host) Clean(ctx context.Context, session wire.SessionID, bases []string, grace time.Duration) (left []string, err error) {
	if len(bases) == 0 {
		if bases, err = h.find(ctx, session); err != nil {
			return nil, err
		}
	}
	var errs []error
	for _, base := range bases {
		l, err := h.cleanBase(ctx, base, session, grace)
		left, errs = append(left, l...), append(errs, err)
	}
	return left, errors.Join(errs...)
}

func (h *Host) cleanBase(ctx context.Context, base string, session wire.SessionID, grace time.Duration) ([]string, error) {
	out, err := h.Script(ctx, CleanScript, nil, base, sessiondir.Name(session), strconv.Itoa(int(grace/(100*time.Millisecond))))
	if err != nil {
		return nil, gat.SiteErrorf(h.Name, "clean up: %w", err)
	}

	var left []string
	for line := range strings.Lines(string(out)) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), "left "); ok {
			left = append(left, h.Name+": "+text)
		}
	}

	if !strings.Contains(string(out), "end\n") {
		return left, gat.SiteErrorf(h.Name, "clean up: unexpected output %q", firstLine(out))
	}
	return left, nil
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
