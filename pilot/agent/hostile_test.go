package agent

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestHostileReplyToRetentionRequest(t *testing.T) {
	peer := hostile.NewPeer(t)
	a := New(system.Real{}, nil, nil)
	a.ep = peer.Victim
	request := hostile.Message[*wire.Retain](t)
	peer.Refuses(t, func() error {
		_, err := a.RequestRetention(t.Context(), peer.ID, request)
		return err
	}, wire.KindRetained)
}
