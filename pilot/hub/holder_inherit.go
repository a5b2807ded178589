package hub

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// A hub offers the results that other processes have left in its directories: earlier hubs, pilots that had no hub, and
// pilots that have died. Their files stay where they are, so that the next hub would find them too.

// searchBackoff paces the searches for such results. It starts again whenever there are new ones, because their job is
// usually announced within moments.
var searchBackoff = backoff.Policy{First: 10 * time.Millisecond, Max: 2 * time.Second}

// idleSearch is the time between two searches while no record waits for its job. It is shorter than the wait for a pilot
// whose link has closed, whose finished work would otherwise start again. See TestResultsOutlivePilotOfHungHub.
const idleSearch = 3 * time.Second

// watchPlace offers the results of other processes, until the hub closes.
func (ho *holder) watchPlace() {
	var found map[string][]*held.Record
	var pause time.Duration
	for {
		var hasNew bool
		found, hasNew = ho.search(found)
		if hasNew {
			pause = 0
		}
		pause = max(searchBackoff.Next(pause), searchBackoff.First)

		if !ho.offerFound(found) {
			pause = idleSearch
		}
		if !backoff.Sleep(ho.ctx, pause) {
			return
		}
	}
}

// search returns the records that the hub has yet to offer, by directory. It reads only the directories that are not in
// known, because no record is added to the directory of another process after its first one.
func (ho *holder) search(known map[string][]*held.Record) (found map[string][]*held.Record, hasNew bool) {
	found = make(map[string][]*held.Record, len(known))
	for _, sessionDir := range ho.place.PrivateDirs() {
		entries, _ := os.ReadDir(sessionDir) // the next search tries again
		for _, e := range entries {
			dir := filepath.Join(sessionDir, e.Name())
			if records, isKnown := known[dir]; isKnown {
				found[dir] = records
				continue
			}
			if !strings.HasPrefix(e.Name(), held.DirPrefix) {
				continue
			}

			paths := held.PathsIn(dir)
			if len(paths) == 0 {
				continue
			}
			records, err := ho.place.Read(slices.DeleteFunc(paths, ho.isOffered))
			if err != nil {
				ho.log.Warn("cannot read a record of results", "error", err)
			}
			found[dir] = records
			hasNew = hasNew || len(records) > 0
		}
	}
	return found, hasNew
}

func (ho *holder) isOffered(path string) bool {
	_, offered := ho.offered.Load(path)
	return offered
}

// offerFound offers the records of running jobs, except those that their pilots offer, and removes them from found. It
// reports whether some wait for the advert of their job.
func (ho *holder) offerFound(found map[string][]*held.Record) bool {
	var ready []*held.Record
	waits := false
	err := ho.agent.Call(ho.ctx, func(_ mono.Instant, n *core.Node) {
		for _, dir := range slices.Sorted(maps.Keys(found)) {
			if len(found[dir]) == 0 || isOfferedByPilot(n, found[dir][0]) {
				continue
			}
			if !n.MayInherit(found[dir][0].Handover.Job) {
				waits = true
				continue
			}
			ready = append(ready, found[dir]...)
			found[dir] = nil
		}
	})
	if err != nil {
		return false
	}
	ho.offer(ready)
	return waits
}

func isOfferedByPilot(n *core.Node, r *held.Record) bool {
	return r.IsOriginal() && n.IsSitePilot(r.Pilot)
}

// serveList lists the results on this host, and offers those that the launcher asks for.
func (ho *holder) serveList(_ context.Context, _ transport.Peer, m *wire.ListHeld) *wire.HeldList {
	records, list := ho.place.List(m.After)

	var ready []*held.Record
	err := ho.agent.Call(ho.ctx, func(_ mono.Instant, n *core.Node) {
		if !n.MayInherit(m.Offer) {
			return // the launcher asks again
		}
		for _, r := range records {
			if r.Handover.Job == m.Offer && (m.HasEnded || !isOfferedByPilot(n, r)) {
				ready = append(ready, r)
			}
		}
	})
	if err != nil {
		return nil
	}
	ho.offer(ready)
	return list
}

// offer passes the bundles that the hub does not offer yet to the core.
func (ho *holder) offer(records []*held.Record) {
	byJob := make(map[wire.JobID][]*held.Record)
	for _, r := range records {
		if held.IsUnsendable(r.Path()) {
			continue
		}
		if _, offered := ho.offered.LoadOrStore(r.Path(), true); !offered && r.Exists() {
			byJob[r.Handover.Job] = append(byJob[r.Handover.Job], r)
		}
	}

	for job, records := range byJob {
		if err := ho.inherit(job, records); err != nil {
			ho.log.Warn("cannot deliver the results of another process", "error", err)
			for _, r := range records {
				ho.offered.Delete(r.Path())
			}
		}
	}
}

// inherit serves the files of records of one job, and reports their bundles to its primary.
func (ho *holder) inherit(job wire.JobID, records []*held.Record) error {
	j, err := ho.enter(ho.storage, job, false)
	if err != nil {
		return err
	}
	defer ho.leave(j)

	dirs := make(map[string]bool)
	for _, r := range records {
		dirs[filepath.Dir(r.Path())] = true
	}
	blobs := readIndexes(slices.Sorted(maps.Keys(dirs)), ho.log)
	err = j.lease.use(ho.ctx, func(context.Context) error {
		ho.storage.library.Add(job, blobs)
		j.lease.atEnd(func() {
			ho.storage.library.Remove(job, blobs)
			held.RemoveFiles(records)
		})
		return nil
	})
	if err != nil {
		return err
	}

	// The loop must not touch the files, which may be on a shared file system.
	outputs := make([]*heldOutput, len(records))
	for i, r := range records {
		outputs[i] = &heldOutput{lease: j.lease, spools: r.OpenOutputs(ho.log), record: r.Path(), isOriginal: r.IsOriginal()}
	}

	var duplicates []string
	err = ho.agent.Call(ho.agent.Context(), func(now mono.Instant, n *core.Node) {
		for i, r := range records {
			h := &r.Handover
			h.Bundle = *h.Bundle.Shifted(time.Duration(r.Origin-held.ClockOrigin(now)), now.Elapsed())
			h.Size = 0 // the files are not in this hub's store

			id, err := n.Inherit(now, r.Pilot, h)
			if err != nil {
				ho.offered.Delete(r.Path())
			} else if !ho.add(j, id, outputs[i], h) {
				duplicates = append(duplicates, r.Path()) // the hub offers another copy
			}
		}
		n.ReportInherited(now, job)
	})
	if err != nil {
		return err
	}

	for _, path := range duplicates {
		os.Remove(path)
	}
	return nil
}

// readIndexes returns the blobs of the given directories. The download of a bundle fails if its index is unreadable.
func readIndexes(dirs []string, log *slog.Logger) *held.Blobs {
	blobs := held.NewBlobs()
	for _, dir := range dirs {
		if err := blobs.ReadIndex(dir); err != nil {
			log.Warn("cannot read an index of results", "error", err)
		}
	}
	return blobs
}

// serveDelete deletes results that the launcher has stored.
func (ho *holder) serveDelete(_ context.Context, _ transport.Peer, m *wire.DeleteHeld) *struct{} {
	records := ho.place.Delete(m.Names)
	for _, r := range records {
		ho.offered.Delete(r.Path())
	}
	held.RemoveFiles(slices.DeleteFunc(records, ho.releaseOwnDir))
	return new(struct{})
}

// releaseOwnDir reports whether r is in the directory of a [heldJob]. If so, that is removed as soon as it is unused.
func (ho *holder) releaseOwnDir(r *held.Record) bool {
	ho.mu.Lock()
	jobs := ho.jobs[r.Handover.Job]
	i := slices.IndexFunc(jobs, func(j *heldJob) bool { return j.lease.dir == filepath.Dir(r.Path()) })
	if i < 0 {
		ho.mu.Unlock()
		return false
	}
	j := jobs[i]
	j.enter()
	ho.mu.Unlock()

	ho.leave(j)
	return true
}
