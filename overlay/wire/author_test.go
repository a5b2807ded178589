package wire_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var (
	author  = wire.Author{Role: wire.RoleLauncher, Site: "home", Proof: []byte{4, 5}, Signature: bytes.Repeat([]byte{9}, wire.SignatureSize)}
	issuer  = wire.Author{Role: wire.RoleLauncher, Site: "home", Proof: []byte{6}, Signature: author.Signature}
	mandate = wire.Mandate{Job: jobID, Program: program.Sum(), Size: 40, By: id(9), Author: &issuer, Site: "das", Submits: true,
		Sites: []wire.SiteLimit{{Site: "das", Workers: 40, Until: 1 << 33}, {Site: "lab", Workers: 4, Until: 1 << 32}}}
	notice = wire.Notice{Origin: id(2), Seq: 5, Dead: []wire.NodeID{id(9)}, Reason: wire.Reason{Code: wire.ReasonDisconnected}, Author: &author}
	closed = wire.Closed{Job: jobID, Epoch: 1, Ack: true, Primary: id(1), Author: &author}
)

// The sum in a mandate covers the program, but not the list of nodes that hold its files.
func TestProgramSum(t *testing.T) {
	p := program
	p.Holders = nil
	if p.Sum() != program.Sum() {
		t.Error("Sum depends on Holders")
	}
	for name, f := range map[string]func(*wire.Program){
		"command":     func(p *wire.Program) { p.Argv = []string{"/bin/sh"} },
		"environment": func(p *wire.Program) { p.Env = append(slices.Clip(p.Env), "LD_PRELOAD=x") },
		"files":       func(p *wire.Program) { p.Root[0]++ },
	} {
		p := program
		if f(&p); p.Sum() == program.Sum() {
			t.Errorf("changing the %s does not change Sum", name)
		}
	}
}

func TestRanksFitIntoAFrame(t *testing.T) {
	m := &wire.Ranks{Job: jobID, Generation: wire.Generation{Start: wire.MaxAttempt, By: id(1), OnlySite: strings.Repeat("s", wire.MaxName)}}
	for i := range uint16(wire.MaxManagedRanks) {
		m.Ranks = append(m.Ranks, wire.Rank{Attempt: wire.MaxAttempt, State: wire.RankLive, Node: i, Retries: 1000})
		m.Nodes = append(m.Nodes, wire.RankNode{ID: id(1), Site: wire.MaxMandateSites})
	}
	var frame bytes.Buffer
	if err := errors.Join(m.Validate(), wire.WriteFrame(&frame, m)); err != nil {
		t.Error(err)
	}
}
