package session

import (
	"context"
	"errors"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// While a job runs, its hubs and pilots report their results, and delete those that the launcher acknowledges. A report
// or an acknowledgement may be lost with its node, or overtaken by the end of the job. The launcher then compares lists:
// it lists the records of each host, downloads the results that it lacks, and deletes the records of all others.

// maxHeldPages limits the pages that one node may send.
const maxHeldPages = 1 << 14

// NoteStored records which results of an ended job are synced in its output directory. Their copies at the sites are
// deleted before the cleanup. The function must be safe for concurrent use.
func (s *Session) NoteStored(id wire.JobID, hasStored func(*wire.HeldBundle) bool) {
	s.stored.Store(id, hasStored)
}

// ExpectResults records that a site has results which the launcher has not stored, although no job may have failed.
func (s *Session) ExpectResults() { s.provisioner.ExpectResults() }

func (s *Session) hasStored(b *wire.HeldBundle) bool {
	hasStored, ok := s.stored.Load(b.Job)
	return ok && !b.Incomplete && hasStored.(func(*wire.HeldBundle) bool)(b)
}

// CollectResults has the hubs report the results of the job request.Offer, which downloads them as usual. It returns the
// number of the bundles that remain. It reports false unless each site of an earlier launcher has answered or has failed.
func (s *Session) CollectResults(ctx context.Context, request wire.ListHeld) (bundles int, complete bool) {
	bundles, answers := s.collect(ctx, request, func(p wire.Peer) bool { return p.Role == wire.RoleHub })
	for name := range s.earlier {
		site := s.Site(name)
		if site == nil {
			return bundles, false
		}
		if hubs, final := site.ExpectedHubs(); !final || answers[name] < hubs {
			return bundles, false
		}
	}
	return bundles, true
}

// deleteStored deletes the copies of stored results on the hosts of a site.
func (s *Session) deleteStored(ctx context.Context, site string) {
	s.collect(ctx, wire.ListHeld{}, func(p wire.Peer) bool { return p.Site == site && p.Job == "" })
}

// collect lists the results that the selected nodes find on their hosts, and deletes those that the launcher has stored.
// It returns the number of the other bundles of the job request.Offer, and how many nodes of each site have answered.
func (s *Session) collect(ctx context.Context, request wire.ListHeld, isSelected func(wire.Peer) bool) (bundles int, answers map[string]int) {
	var peers []wire.Peer
	if s.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) { peers = n.Peers() }) != nil {
		return 0, nil
	}

	var mu sync.Mutex
	answers = make(map[string]int)
	var asking sync.WaitGroup
	for _, p := range peers {
		if !isSelected(p) {
			continue
		}
		asking.Go(func() {
			remaining, err := s.collectFrom(ctx, p.ID, request)
			if err != nil {
				s.log.Info("cannot list the results at a site", "site", p.Site, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[p.Site]++
			bundles += remaining
		})
	}
	asking.Wait()
	return bundles, answers
}

// collectFrom is [Session.collect] for one node.
func (s *Session) collectFrom(ctx context.Context, node wire.NodeID, request wire.ListHeld) (remaining int, err error) {
	for range maxHeldPages {
		list, err := transport.Call[wire.HeldList](ctx, s.Agent, node, wire.StreamListHeld, &request)
		if err != nil {
			return 0, err
		}

		var stored wire.DeleteHeld
		for _, b := range list.Bundles {
			if s.hasStored(&b) {
				stored.Names = append(stored.Names, b.Name)
			} else if b.Job == request.Offer && !b.Incomplete {
				remaining++
			}
		}
		if len(stored.Names) > 0 {
			_, err = transport.Call[struct{}](ctx, s.Agent, node, wire.StreamDeleteHeld, &stored)
		}

		if err != nil || list.Next == "" {
			return remaining, err
		}
		request.After = list.Next
	}
	return 0, errors.New("the list does not end")
}
