package provision

import (
	"fmt"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// nodeFiles records in the ledger the compute nodes on which pilots have files. The launcher cannot inspect those nodes,
// so an entry stays open until its pilot confirms its cleanup. It is safe for concurrent use.
type nodeFiles struct {
	ledger siteLedger

	mu   sync.Mutex
	open map[string]*nodeEntry // by the pilot's node ID
}

// A nodeEntry is an open ledger entry of kind [record.KindNodeFiles].
type nodeEntry struct {
	seq int
	job gat.JobID // empty if it is unknown

	mayLeaveUnheard bool // no hub may receive the pilot's goodbye
	died            bool // the pilot has ended without a cleanup, so its job's exit status is that of a later pilot
	succeeded       bool // the job has ended with status 0
}

// isClean reports whether the exit status of the pilot's job takes the place of its goodbye.
func (e *nodeEntry) isClean() bool { return e.mayLeaveUnheard && e.succeeded && !e.died }

// newNodeFiles continues with the entries that previous launchers of the session have left open.
func newNodeFiles(ledger siteLedger) *nodeFiles {
	f := &nodeFiles{ledger: ledger, open: make(map[string]*nodeEntry)}
	for _, m := range ledger.Open() {
		if m.Site == ledger.site && m.Kind == record.KindNodeFiles {
			f.open[m.Details.ID] = &nodeEntry{seq: m.Seq}
		}
	}
	return f
}

// add records a pilot that has joined.
func (f *nodeFiles) add(p wire.Peer) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := p.ID.String()
	if f.open[id] != nil {
		return nil
	}

	seq, err := f.ledger.Add(record.KindNodeFiles, p.Name, record.Details{ID: id})
	if err != nil {
		return err
	}
	f.open[id] = &nodeEntry{seq: seq, job: gat.JobID(p.Job)}
	return nil
}

// addUnseen records those of a hub's dead pilots that joined while no launcher was connected.
func (f *nodeFiles) addUnseen(dead []wire.Peer) error {
	if len(dead) == 0 {
		return nil
	}
	seen := make(map[string]bool)
	for _, m := range f.ledger.All() {
		seen[m.Details.ID] = true
	}

	for _, p := range dead {
		if seen[p.ID.String()] {
			continue
		}
		if err := f.add(p); err != nil {
			return err
		}
		f.lost([]wire.NodeID{p.ID}, wire.Reason{Code: wire.ReasonReportedGone})
	}
	return nil
}

// left records that pilots have said goodbye, which they do after their cleanup. It ignores unknown nodes.
func (f *nodeFiles) left(pilots []wire.NodeID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range pilots {
		if err := f.confirm(id.String(), "confirmed by the pilot"); err != nil {
			return err
		}
	}
	return nil
}

// lost records that pilots are gone without a goodbye. It ignores unknown nodes.
func (f *nodeFiles) lost(pilots []wire.NodeID, why wire.Reason) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mayHaveLeft := why.Code == wire.ReasonEnded || timedOut(why)
	for _, id := range pilots {
		e := f.open[id.String()]
		if e == nil {
			continue
		}
		if !mayHaveLeft || !e.mayLeaveUnheard {
			e.died = true
		}
	}
}

// expectExit records the pilots that are alive when the cleanup asks them to leave. The hub leaves too, and may miss their
// goodbyes. The exit status of any other pilot's job proves nothing, because the scheduler may have run that job again.
func (f *nodeFiles) expectExit(pilots []wire.Peer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range pilots {
		if e := f.open[p.ID.String()]; e != nil {
			e.job = gat.JobID(p.Job)
			e.mayLeaveUnheard = true
			e.died = false
		}
	}
}

// hubDied records that the site's hub has died, with the goodbyes that it had not passed on. Pilots that leave before the
// next hub starts are not heard either. See TestPilotsLeaveAroundDeathOfHub.
func (f *nodeFiles) hubDied() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.open {
		e.mayLeaveUnheard = true
	}
	return f.confirmExits()
}

// update records the status of a job. An exit status of 0 counts as the goodbye of a pilot that could not be heard.
func (f *nodeFiles) update(st gat.JobStatus) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.open {
		if e.job == st.ID {
			e.succeeded = st.State == gat.Done && st.Exit == 0
			e.died = e.died || st.Eviction != 0
		}
	}
	return f.confirmExits()
}

// confirmExits closes the entries for which [nodeEntry.isClean] is true. The caller holds f.mu.
func (f *nodeFiles) confirmExits() error {
	for id, e := range f.open {
		if !e.isClean() {
			continue
		}
		if err := f.confirm(id, "the pilot's job has succeeded"); err != nil {
			return err
		}
	}
	return nil
}

// confirm closes the entry of a pilot, if there is one. The caller holds f.mu.
func (f *nodeFiles) confirm(id, how string) error {
	e := f.open[id]
	if e == nil {
		return nil
	}
	delete(f.open, id)
	return f.ledger.Remove(e.seq, how)
}

// warning returns the warning about the nodes whose cleanup is not confirmed, or "" if there are none.
func (f *nodeFiles) warning() string {
	nodes := record.UnconfirmedNodes(f.ledger.Open(), f.ledger.site)
	if len(nodes) == 0 {
		return ""
	}
	text := fmt.Sprintf("files of the run may remain on %s, where a pilot did not confirm its cleanup", shortlist.Of(nodes, 5))
	return hint.Add(text, "your next run on such a node removes them")
}

// NoteDepartures records which of the site's pilots have confirmed their cleanup. The event may include nodes of other
// sites, and pilots that only a previous launcher has seen.
func (s *Site) NoteDepartures(e core.PeersDown) {
	if !e.Reason.IsGoodbye() {
		s.nodeFiles.lost(e.IDs, e.Reason)
		return
	}
	if err := s.nodeFiles.left(e.IDs); err != nil {
		s.log.Warn("cannot record the cleanup of a node", "error", err)
	}
}

// noteLostGoodbyes calls [nodeFiles.hubDied].
func (s *Site) noteLostGoodbyes() {
	err := s.nodeFiles.hubDied()
	if err != nil {
		s.log.Warn("cannot record the cleanup of a node", "error", err)
	}
}
