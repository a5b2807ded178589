package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// TestTasksOfStrangers: a pilot takes tasks from the primary whose workers it has, and from nobody else.
func TestTasksOfStrangers(t *testing.T) {
	home := wire.Peer{ID: nodeID("L"), Role: wire.RoleLauncher}
	n := met(t, core.Config{Config: member.Config{ID: pilotA.ID, Role: wire.RolePilot, Site: "s", Offer: pilotA.Offer}}, home, pilotB)
	now, id := 2*time.Second, jobNumber(1)
	tasks := &wire.Tasks{Job: id, Term: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 5}}}}}
	hands := func(from wire.Peer) int {
		n.Receive(now, from.ID, tasks)
		return len(n.Ready().TaskBatches)
	}
	if got := hands(home); got != 0 {
		t.Errorf("%d batches are taken without a worker", got)
	}
	n.Receive(now, home.ID, &wire.Advert{Job: id, Epoch: 1, Seq: 1, Primary: home.ID, Open: 2, Lease: time.Minute})
	var claim *wire.Claim
	for _, s := range n.Ready().Sends {
		if c, ok := s.Msg.(*wire.Claim); ok {
			claim = c
		}
	}
	if claim == nil {
		t.Fatal("no claim")
	}
	n.Receive(now, home.ID, &wire.Grant{Job: id, Epoch: 1, Seq: claim.Seq, Lease: time.Minute, Size: 2, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}},
		Program: wire.Program{Argv: []string{"app"}, Table: "tasks"}})
	n.Ready()
	if got := hands(pilotB); got != 0 {
		t.Errorf("%d batches of another pilot are taken", got)
	}
	if got := hands(home); got != 1 {
		t.Errorf("%d batches of the primary are taken, want 1", got)
	}
	if got := hands(home); got != 0 {
		t.Errorf("a batch is taken %d times more", got)
	}
}

// bundle returns one of the first attempts of some tasks.
func bundle(args []string) wire.Bundle {
	b := wire.Bundle{Seq: uint64(number(args[0])), Root: wire.Digest{1}}
	for _, a := range args[1:] {
		b.Ended = append(b.Ended, wire.TaskEnd{Index: uint32(number(a)), Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}, Took: time.Hour})
	}
	return b
}

// indices names tasks.
func indices(list []wire.TaskEnd) (s []uint32) {
	for _, e := range list {
		s = append(s, e.Index)
	}
	return s
}
