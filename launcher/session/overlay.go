package session

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// How often a session saves its network for [record.ReadOverlay].
const (
	busySaveInterval = 2 * time.Second  // while the session has jobs
	idleSaveInterval = time.Minute      // while it has none
	savePausePerNode = time.Millisecond // pause after saving, for each node, so that a large network takes no larger share of the CPU
)

// The hubs are asked for their traffic before the network is saved, but at most once in trafficInterval plus
// trafficPerNode for each node.
const (
	trafficInterval = time.Second
	trafficPerNode  = 20 * time.Millisecond
	trafficTimeout  = time.Second // a slow hub must not delay the saving for long
)

// Overlay returns the overlay network as the launcher's node sees it.
func (s *Session) Overlay(ctx context.Context) (record.Overlay, error) {
	present, err := s.overview(ctx)
	if err != nil {
		return record.Overlay{}, err
	}
	o := record.OverlayOf(present)
	o.AddTraffic(s.NodeID(), s.Endpoint.Traffic())
	return o, nil
}

// overview returns the present nodes and links, without their traffic.
func (s *Session) overview(ctx context.Context) (core.Overview, error) {
	var o core.Overview
	if err := s.Agent.Call(ctx, func(_ mono.Instant, n *core.Node) { o = n.Overview() }); err != nil {
		return core.Overview{}, err
	}
	return o, nil
}

// requestSave makes the session save its network soon. It does not block.
func (s *Session) requestSave() {
	select {
	case s.saveWanted <- struct{}{}:
	default:
	}
}

// saveInterval returns the time after which the network is saved even if no node has joined or left.
func (s *Session) saveInterval() time.Duration {
	if len(s.Supply.jobs()) > 0 {
		return busySaveInterval
	}
	return idleSaveInterval
}

// saveOnRequest serves [Session.requestSave] until the session ends.
func (s *Session) saveOnRequest() {
	trafficDue := time.Now().Add(trafficInterval)
	for {
		select {
		case <-s.saveWanted:
		case <-s.life.Done():
			return
		}

		present := s.updateHistory()
		if s.Supply.Over() {
			continue // the session is about to end, and saves its network then
		}
		if time.Now().After(trafficDue) {
			s.askHubsForTraffic(present)
			trafficDue = time.Now().Add(trafficInterval + time.Duration(len(present.Nodes))*trafficPerNode)
		}

		nodes := s.saveHistory()
		backoff.Sleep(s.life, time.Duration(nodes)*savePausePerNode)
	}
}

// updateHistory adds the present state of the network to its history, and returns that state.
func (s *Session) updateHistory() core.Overview {
	ctx, cancel := timing.WithTimeout(s.life, callTimeout)
	defer cancel()
	present, err := s.overview(ctx)
	if err == nil { // otherwise the node has stopped, and the history has its last known state
		s.history.Update(record.OverlayOf(present), s.Supply.Over())
	}
	return present
}

// askHubsForTraffic adds the traffic of the hubs' links to the history. A hub that does not answer keeps its
// previous figures.
func (s *Session) askHubsForTraffic(present core.Overview) {
	ctx, cancel := timing.WithTimeout(s.life, trafficTimeout)
	defer cancel()

	var asking sync.WaitGroup
	for _, n := range present.Nodes {
		if n.Role != wire.RoleHub || n.Lost {
			continue
		}
		asking.Go(func() {
			traffic, err := transport.Call[wire.HubTraffic](ctx, s.Agent, n.ID, wire.StreamTraffic, new(struct{}))
			if err == nil {
				s.history.SetTraffic(n.ID, traffic.Links)
			}
		})
	}
	asking.Wait()
}

// saveHistory writes the history of the network to the state directory, and returns its number of nodes.
func (s *Session) saveHistory() (nodes int) {
	o := s.history.Overlay()
	o.AddTraffic(s.NodeID(), s.Endpoint.Traffic())
	if err := o.Save(s.cfg.Record.Path); err != nil {
		s.log.Debug("cannot save the network", "error", err)
	}
	return len(o.Nodes)
}
