package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A pilot accepts tasks only from the primary that granted its workers.
func TestTasksOnlyFromPrimary(t *testing.T) {
	primary := wire.Peer{ID: nodeID("L"), Role: wire.RoleLauncher}
	n := linkedNode(t, core.Config{Config: member.Config{ID: pilotA.ID, Role: wire.RolePilot, Site: "s", Offer: pilotA.Offer}}, primary, pilotB)
	now := mono.At(2 * time.Second)
	id := jobNumber(1)
	tasks := &wire.Tasks{Job: id, Term: 1, Batches: []wire.Batch{{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 5}}}}}
	accepted := func(from wire.Peer) int {
		n.Receive(now, from.ID, tasks)
		return len(n.Ready().TaskBatches)
	}
	if got := accepted(primary); got != 0 {
		t.Errorf("the pilot accepted %d batches without a worker, want 0", got)
	}
	n.Receive(now, primary.ID, signed(&wire.Advert{Job: id, Epoch: 1, Seq: 1, Primary: primary.ID, Open: 2, Lease: time.Minute}))
	var claim *wire.Claim
	for _, s := range n.Ready().Sends {
		if c, ok := s.Msg.(*wire.Claim); ok {
			claim = c
		}
	}
	if claim == nil {
		t.Fatal("the pilot sent no claim")
	}
	n.Receive(now, primary.ID, &wire.Grant{Job: id, Epoch: 1, Seq: claim.Seq, Lease: time.Minute, Size: 2, Workers: []wire.Attempt{{Rank: 0, Attempt: 1}},
		Program: wire.Program{Argv: []string{"app"}, Table: "tasks"}})
	n.Ready()
	if got := accepted(pilotB); got != 0 {
		t.Errorf("the pilot accepted %d batches from another pilot, want 0", got)
	}
	if got := accepted(primary); got != 1 {
		t.Errorf("the pilot accepted %d batches from the primary, want 1", got)
	}
	if got := accepted(primary); got != 0 {
		t.Errorf("the pilot accepted %d repeated batches, want 0", got)
	}
}

// bundle returns a bundle of successful first attempts. args has the bundle's number and then the task
// indices.
func bundle(args []string) wire.Bundle {
	b := wire.Bundle{Seq: uint64(number(args[0])), Root: wire.Digest{1}}
	for _, a := range args[1:] {
		b.Ended = append(b.Ended, wire.TaskEnd{Index: uint32(number(a)), Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}, Took: time.Hour})
	}
	return b
}

// indices returns the indices of the tasks in list.
func indices(list []wire.TaskEnd) (s []uint32) {
	for _, e := range list {
		s = append(s, e.Index)
	}
	return s
}
