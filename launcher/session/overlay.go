package session

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// How often a session saves its network for [record.ReadOverlay].
const (
	busySaveInterval = 2 * time.Second  // while the session has jobs
	idleSaveInterval = time.Minute      // while it has none
	savePausePerNode = time.Millisecond // pause after saving, for each node, so that a large network takes no larger share of the CPU
)

// Overlay returns the overlay network as the launcher's node sees it.
func (s *Session) Overlay(ctx context.Context) (record.Overlay, error) {
	o, err := s.topology(ctx)
	if err != nil {
		return record.Overlay{}, err
	}
	o.AddTraffic(s.NodeID(), s.Endpoint.Traffic())
	return o, nil
}

// topology returns the present nodes and links, without their traffic.
func (s *Session) topology(ctx context.Context) (record.Overlay, error) {
	var o core.Overview
	if err := s.Agent.Call(ctx, func(_ time.Duration, n *core.Node) { o = n.Overview() }); err != nil {
		return record.Overlay{}, err
	}
	return record.OverlayOf(o), nil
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
	for {
		select {
		case <-s.saveWanted:
		case <-s.life.Done():
			return
		}
		s.updateHistory()
		if s.Supply.Over() {
			continue // the session is about to end, and saves its network then
		}
		nodes := s.saveHistory()
		backoff.Sleep(s.life, time.Duration(nodes)*savePausePerNode)
	}
}

// updateHistory adds the present state of the network to its history.
func (s *Session) updateHistory() {
	ctx, cancel := context.WithTimeout(s.life, callTimeout)
	defer cancel()
	present, err := s.topology(ctx)
	if err == nil { // otherwise the node has stopped, and the history has its last known state
		s.history.Update(present, s.Supply.Over())
	}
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
