package home

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/tasks"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/job"
	"github.com/zorilla-grid/zorilla/pilot/sessiondir"
)

// TaskStays are the results of a sweep's tasks that stay on their hosts, because this machine cannot take them.
type TaskStays struct {
	j     *Job
	sweep *tasks.Sweep
	moved atomic.Bool // a bundle has found its place since somebody last looked

	mu      sync.Mutex
	asked   map[wire.NodeID]int // entries of the ledger, written before a node was first asked; 0: it has answered
	places  []*tasksPlace
	bundles map[BundleKey]*tasksPlace // until it is known which of their tasks count
}

// BundleKey names a bundle of results.
type BundleKey struct {
	Node wire.NodeID
	Seq  uint64
}

// A tasksPlace is one directory with such results.
type tasksPlace struct {
	runs.Away
	site    string
	numbers []int
}

// NewTaskStays returns an empty record for the tasks of a sweep.
func NewTaskStays(j *Job, sweep *tasks.Sweep) *TaskStays {
	return &TaskStays{j: j, sweep: sweep, asked: make(map[wire.NodeID]int), bundles: make(map[BundleKey]*tasksPlace)}
}

// Moved reports whether a bundle has found its place since the last call.
func (s *TaskStays) Moved() bool { return s.moved.Swap(false) }

// Leave has the results of a bundle stay on their host. After an error its tasks count as not run,
// unless a hub has the results as well.
func (s *TaskStays) Leave(ctx context.Context, g core.Gather, why error) error {
	j := s.j
	var peer wire.Peer
	if err := j.Session.Agent.Call(ctx, func(_ time.Duration, n *core.Node) { peer = n.Describe(g.Node) }); err != nil {
		return err
	}
	m := &wire.Stay{Job: g.Job, Primary: j.Session.Endpoint.ID(), Lease: job.Stay(j.Session.Lease()), Bundle: g.Bundle.Seq, Root: g.Bundle.Root, Times: g.Bundle.Times}
	for _, t := range g.Bundle.Ended {
		m.Tasks = append(m.Tasks, wire.TaskNumber{Index: t.Index, Number: uint32(s.sweep.Number(int(t.Index)))})
	}
	until := time.Now().Add(m.Lease).Truncate(time.Second)
	answer, err := s.ask(ctx, peer, m)
	if err != nil {
		return fmt.Errorf("%w, and it does not stay at its host: %w", why, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	place := &tasksPlace{site: peer.Site, Away: runs.Away{Why: words.OneLine(why), Host: answer.Host, Path: answer.Place, Until: until}}
	if known := s.find(place); known != nil {
		place = known
	} else {
		s.places = append(s.places, place)
		s.record(place, peer, answer.AtHub)
	}
	s.bundles[BundleKey{g.Node, g.Bundle.Seq}] = place
	s.moved.Store(true)
	if seq := s.asked[g.Node]; seq != 0 {
		s.asked[g.Node] = 0
		s.check(j.Session.Run.Ledger.Remove(seq, "its place is known"))
	}
	return nil
}

// ask writes down that results are about to stay at a node, and asks it for that.
func (s *TaskStays) ask(ctx context.Context, peer wire.Peer, m *wire.Stay) (wire.Stayed, error) {
	site := s.j.Session.Site(peer.Site)
	if site == nil {
		return wire.Stayed{}, errNodeGone
	}
	s.mu.Lock()
	if _, ok := s.asked[peer.ID]; !ok {
		seq, err := site.Record(runs.KindResults, site.Behind(peer), runs.What{})
		s.asked[peer.ID] = seq
		s.check(err)
	}
	s.mu.Unlock()
	answer, err := s.j.Session.Agent.AskToStay(ctx, peer.ID, m)
	if err == nil && !sessiondir.IsTasksPlace(answer.Place, s.j.Session.ID) { // gc would remove it
		err = errors.New("its node names a directory that is not for results")
	}
	return answer, err
}

func (s *TaskStays) find(like *tasksPlace) *tasksPlace {
	for _, p := range s.places {
		if p.site == like.site && p.Host == like.Host && p.Path == like.Path {
			return p
		}
	}
	return nil
}

// record writes a new place into the ledger, and finds the command that fetches it.
func (s *TaskStays) record(p *tasksPlace, peer wire.Peer, atHub bool) {
	site, behind := s.j.Session.Site(p.site), ""
	if !atHub {
		behind = site.Behind(peer)
	}
	p.Fetch = fetchCommand(site.Spec(), behind, p.Path, s.j.Out.Path)
	seq, err := site.Record(runs.KindResults, behind, runs.What{Path: path.Dir(filepath.ToSlash(p.Path))})
	if err == nil {
		err = s.j.Session.Run.Ledger.Confirm(seq, func(*runs.What) {})
	}
	s.check(err)
}

// check logs an error of the ledger. It may be on the full disk; the results have their lease without it.
func (s *TaskStays) check(err error) {
	if err != nil {
		s.j.Session.Log.Warn("ledger", "error", err)
	}
}

// Done reports whether the results of tasks that count are not at home, and notes where they are.
func (s *TaskStays) Done(e core.TasksDone) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := BundleKey{e.Peer.ID, e.Bundle.Seq}
	p := s.bundles[key]
	if p == nil {
		return false
	}
	delete(s.bundles, key)
	for _, t := range e.Bundle.Ended {
		p.numbers = append(p.numbers, s.sweep.Number(int(t.Index)))
	}
	return true
}

// Tell tells the user of each place, and returns them for the report.
func (s *TaskStays) Tell() (list []runs.Away) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.places {
		n := len(p.numbers)
		if n == 0 {
			continue
		}
		p.Tasks = tasks.Ranges(p.numbers)
		list = append(list, p.Away)
		s.j.Events.Emit(runs.Warned{Site: p.site, Text: fmt.Sprintf("what %d %s left is not here: %v", n, words.Plural(n, "task"), &p.Away)})
	}
	return list
}
