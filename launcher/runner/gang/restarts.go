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
//
// A worker has two ways to continue. Its saved files are those that it has changed when it is asked to stop. The primary
// passes them only to an attempt at the same site, because they could replace the job's program elsewhere; see
// TestSavedFilesStayAtTheirSite. Its checkpoint consists of the files that match --checkpoint, and may move between sites.
type restarts struct {
	trustGuests bool
	saves       *results.RestartFiles
	follower    *follow.Follower
	sites       func() []*sites.Site
	warnings    *attempt.Warnings

	lost map[uint32]wire.ExitReason // why the last attempt of a rank was lost, until its restart is reported
}

// restarted handles the grant of a further attempt. If the previous attempt was asked to stop, or was lost, it emits a
// warning that says whether the new attempt continues from saved files or starts from the beginning.
func (r *restarts) restarted(e core.WorkerChanged) {
	rank := e.Key.Rank
	continues := fmt.Sprintf("attempt %d continues with the files that the previous attempt saved", e.Key.Attempt)

	// An earlier primary has granted the attempt and chosen its files, so only the warning remains to be given.
	if e.Adopted && getsSavedFiles(e) {
		delete(r.lost, rank)
		r.warnings.Worker(rank, "", continues)
		return
	}

	savedSite := r.saves.Site(rank) // selectFiles may discard this record
	files, firstNames := r.selectFiles(e, savedSite)

	why := r.whyNoFiles(rank, savedSite, e.Peer.Site)
	isOrdinaryRetry := why == ""
	if isOrdinaryRetry {
		return
	}
	delete(r.lost, rank)

	switch {
	case r.follower.Checkpoints.Has(rank):
		// The restart is reported later, when the pilot requests the checkpoint.
	case files > 0:
		r.warnings.Worker(rank, "", continues+": "+shortlist.Join(firstNames, files))
	default:
		r.warnings.Worker(rank, "", fmt.Sprintf("attempt %d starts from the beginning, because %s", e.Key.Attempt, why))
	}
}

// getsSavedFiles reports whether the primary has granted an attempt the saved files of an earlier one.
func getsSavedFiles(e core.WorkerChanged) bool { return !e.From.Root.IsZero() }

// selectFiles keeps the saved files that a new attempt gets, and releases the worker's other saved files. It returns the
// number of the former, and their first names. SavedSite is the site at which the worker has saved files, if any.
func (r *restarts) selectFiles(e core.WorkerChanged, savedSite string) (files int, firstNames []string) {
	rank := e.Key.Rank

	// The saved files include the previous attempt's --live files, so the follower need not move its copies aside.
	previousHasSaved := r.saves.Attempt(rank) == e.Key.Attempt-1
	if previousHasSaved {
		r.follower.Carried(wire.Attempt{Rank: rank, Attempt: e.Key.Attempt})
	}

	// A worker that continues from its checkpoint does not repeat the steps before it. If its saved files stay behind,
	// they have the only copy of the output of those steps. They are written to the output directory before Keep
	// discards them. See TestFilesThatStayBehindAreKept.
	leavesFilesBehind := savedSite != "" && !getsSavedFiles(e)
	if leavesFilesBehind && r.follower.Checkpoints.Has(rank) {
		r.follower.KeepSavedFiles(rank)
	}

	return r.saves.Keep(rank, e.From.Root)
}

// whyNoFiles returns the reason to give if a worker's new attempt at a site gets no files. SavedSite is the site at which
// the worker has saved files, if any. The result is empty for an ordinary retry, which needs no warning.
// See TestWhyARestartGetsNoFiles.
func (r *restarts) whyNoFiles(rank uint32, savedSite, site string) string {
	changesSite := savedSite != "" && savedSite != site
	if changesSite {
		return r.whyFilesStay(savedSite, site)
	}

	switch r.lost[rank] {
	case wire.ExitDrained:
		return "the previous attempt saved no files when it was stopped"
	case wire.ExitLost:
		return "the previous attempt was lost with its files"
	default:
		return ""
	}
}

// whyFilesStay explains why the files that were saved at one site are not restored at another. It recommends
// --checkpoint only if a checkpoint would be allowed to move.
func (r *restarts) whyFilesStay(savedSite, site string) string {
	if wire.IsGuest(savedSite) && !r.trustGuests {
		return "the files that a guest has saved are not restored elsewhere"
	}

	keepsData := func(s *sites.Site) bool { return s.Name == savedSite && s.DataStaysAtSite }
	if slices.ContainsFunc(r.sites(), keepsData) {
		return fmt.Sprintf(`the saved files must not move from site %s to site %s (keep_data = "here")`, savedSite, site)
	}

	return hint.Add(fmt.Sprintf("the files saved at site %s are not restored at site %s", savedSite, site),
		"to let the state files move between sites, name them with --checkpoint")
}
