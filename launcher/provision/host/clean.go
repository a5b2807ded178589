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

// Clean makes sure that nothing of the session is left at the host, and
// returns what is, one line each. It first gives the agents
// there the grace period to leave by themselves.
func (h *Host) Clean(ctx context.Context, session wire.SessionID, binary string, grace time.Duration) (left []string, err error) {
	bases := []string{h.Base}
	if h.Base == "" { // nobody lived or waited to hear where it is
		if bases, err = h.find(ctx, session); err != nil {
			return nil, err
		}
	}
	var errs []error
	for _, base := range bases {
		l, err := h.cleanBase(ctx, base, session, binary, grace)
		left, errs = append(left, l...), append(errs, err)
	}
	return left, errors.Join(errs...)
}

func (h *Host) cleanBase(ctx context.Context, base string, session wire.SessionID, binary string, grace time.Duration) ([]string, error) {
	out, err := h.Script(ctx, CleanScript, nil, base, sessiondir.Name(session), binary,
		strconv.Itoa(int(grace/(100*time.Millisecond))))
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
		return left, gat.SiteErrorf(h.Name, "clean up: unexpected answer %q", firstLine(out))
	}
	return left, nil
}

// find returns the bases that hold the session's directory, for one that did not
// live to write down where it is.
func (h *Host) find(ctx context.Context, session wire.SessionID) ([]string, error) {
	out, err := h.Script(ctx, FindScript, nil, sessiondir.Name(session), h.Scratch)
	if err != nil {
		return nil, gat.SiteErrorf(h.Name, "look for what was made: %w", err)
	}
	if !strings.HasSuffix(string(out), "end\n") {
		return nil, gat.SiteErrorf(h.Name, "look for what was made: unexpected answer %q", firstLine(out))
	}
	var bases []string
	for line := range strings.Lines(string(out)) {
		if base, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "base "); ok && path.IsAbs(base) {
			bases = append(bases, base)
		}
	}
	return bases, nil
}
