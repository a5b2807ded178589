package gang

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// restarts decides which saved files a restarted worker keeps, and explains that to the user. Only the event loop of the
// launcher's node uses it.
type restarts struct {
	trustGuests bool
	saves       *results.RestartFiles
	follower    *follow.Follower
	sites       func() []*sites.Site
	warnings    *attempt.Warnings

	lost map[uint32]wire.ExitReason // why the last attempt of a rank was lost
}

// restarted handles the grant of a further attempt. If the previous attempt was asked to stop, or was lost, it emits a
// warning that says whether the new attempt continues from saved files or starts from the beginning.
func (r *restarts) restarted(e core.WorkerChanged) {
	rank := e.Key.Rank
	hasFiles := !e.From.Root.IsZero()
	continues := fmt.Sprintf("attempt %d continues with the files that the previous attempt saved", e.Key.Attempt)
	if e.Adopted && hasFiles {
		delete(r.lost, rank)
		r.warnings.Worker(rank, "", continues)
		return
	}

	savedAt := r.saves.Site(rank)
	if r.saves.Attempt(rank) == e.Key.Attempt-1 {
		r.follower.Carried(wire.Attempt{Rank: rank, Attempt: e.Key.Attempt})
	}
	leavesFiles := savedAt != "" && !hasFiles
	if leavesFiles && r.follower.Checkpoints.Has(rank) {
		r.follower.KeepSavedFiles(rank)
	}
	files, first := r.saves.Keep(rank, e.From.Root)

	why := r.whyNoFiles(rank, savedAt, e.Peer.Site)
	if why == "" {
		return
	}
	delete(r.lost, rank)
	if r.follower.Checkpoints.Has(rank) {
		return // the restart is reported later, when the pilot requests the checkpoint
	}

	if files == 0 {
		r.warnings.Worker(rank, "", fmt.Sprintf("attempt %d starts from the beginning, because %s", e.Key.Attempt, why))
		return
	}
	r.warnings.Worker(rank, "", continues+": "+shortlist.Join(first, files))
}

// whyNoFiles returns the reason why a worker's new attempt at a site would get no files. SavedAt is the site at which the
// worker has saved files, if any. The result is empty for an ordinary retry, which needs no warning.
func (r *restarts) whyNoFiles(rank uint32, savedAt, site string) string {
	if savedAt == "" || savedAt == site {
		switch r.lost[rank] {
		case wire.ExitDrained:
			return "the previous attempt saved no files when it was stopped"
		case wire.ExitLost:
			return "the previous attempt was lost with its files"
		}
		return ""
	}

	keepsData := func(s *sites.Site) bool { return s.Name == savedAt && s.DataStaysAtSite }
	switch {
	case wire.IsGuest(savedAt) && !r.trustGuests:
		return "the files that a guest has saved are not restored elsewhere"
	case slices.ContainsFunc(r.sites(), keepsData):
		return fmt.Sprintf(`the saved files must not move from site %s to site %s (keep_data = "here")`, savedAt, site)
	}
	return hint.Add(fmt.Sprintf("the files saved at site %s are not restored at site %s", savedAt, site),
		"to let the state files move between sites, name them with --checkpoint")
}
