package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub delays its reports of departures. If it leaves first, the launcher may never learn that a pilot has left.
func TestLeavingHubReportsItsLastPilots(t *testing.T) {
	const now = 2 * time.Second
	over := wire.Reason{Code: wire.ReasonRunOver}
	hub := session.join(t, hubH, launcher, pilotA)
	hub.Receive(mono.At(now), launcher.ID, &wire.Retire{Reason: over})
	hub.Receive(mono.At(now), pilotA.ID, &wire.Leave{Reason: over})
	hub.LinkDown(mono.At(now), pilotA.ID)

	fx := hub.Ready()
	if fx.Leave == nil {
		t.Fatal("the hub does not leave after its last pilot")
	}
	listsPilot := func(m *wire.PeersChanged) bool { return slices.Contains(m.Down, pilotA.ID) }
	if !slices.ContainsFunc(sentTo[*wire.PeersChanged](fx.Sends, launcher), listsPilot) {
		t.Error("the hub has not reported the departure of its pilot")
	}
}
