package ca

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestWithdraw(t *testing.T) {
	member := wire.NodeID{1}
	other := wire.NodeID{2}
	s := &Signer{tokens: map[string]*Token{
		"used":   {Joins: 1, admitted: map[wire.NodeID]struct{}{member: {}}},
		"unused": {Joins: 1},
	}}
	for _, c := range []struct {
		token string
		node  wire.NodeID
		want  error
	}{{"used", member, nil}, {"used", other, ErrUsedUpToken}, {"unused", other, ErrUnknownToken}} {
		s.Withdraw(c.token)
		if _, err := s.redeem(c.token, c.node, func([]byte) bool { return true }); !errors.Is(err, c.want) {
			t.Errorf("token %s, node %v: got error %v, want %v", c.token, c.node, err, c.want)
		}
	}
}
