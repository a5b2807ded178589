package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A pilot whose lease is over waits a minute for the silent launcher to download its checkpoints, and then leaves.
func TestPilotWaitsForDownloadOfCheckpoints(t *testing.T) {
	leavesAt := func(hasCheckpoints bool) mono.Instant {
		pilot := session.join(t, pilotA, launcher)
		pilot.SetHasCheckpoints(hasCheckpoints)
		for {
			now := pilot.Next()
			pilot.Tick(now)
			if pilot.Ready().Clean || now > mono.At(1000*time.Hour) {
				return now
			}
		}
	}

	if waited := leavesAt(true).Sub(leavesAt(false)); waited < time.Minute || waited > time.Minute+2*time.Second {
		t.Errorf("the pilot has waited for %v", waited)
	}
}

// An idle pilot gives a launcher that answers much more time for the download, and sleeps meanwhile.
func TestIdlePilotWaitsForDownloadOfCheckpoints(t *testing.T) {
	cfg := member.Config{ID: pilotA.ID, Role: pilotA.Role, Site: pilotA.Site, Offer: pilotA.Offer, Verify: session}
	pilot := linkedNode(t, core.Config{Config: cfg, Idle: time.Minute, TakeTurns: true}, launcher)
	pilot.SetHasCheckpoints(true)

	ticks := 0
	now := mono.At(2 * time.Second)
	for ; now < mono.At(time.Hour) && !pilot.Ready().Clean; now = now.Add(time.Second) {
		ad := beatOf(launcher, nil)
		ad.Open = 0
		ad.Seq = uint64(now.Elapsed() / time.Second)
		sign(launcher, ad, &ad.Author)
		pilot.Receive(now, launcher.ID, ad)

		for pilot.Next() < now.Add(time.Second) {
			pilot.Tick(pilot.Next())
			ticks++
		}
	}

	if left := now.Elapsed(); left < 16*time.Minute || left > 17*time.Minute {
		t.Errorf("the pilot has left after %v", left)
	}
	if perSecond := float64(ticks) / now.Elapsed().Seconds(); perSecond > 10 {
		t.Errorf("the pilot has woken %.0f times a second", perSecond)
	}
}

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
