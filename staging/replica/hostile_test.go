package replica

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileReplies(t *testing.T) {
	peer := hostile.NewPeer(t)
	n := New(t.TempDir())
	n.Endpoint = peer.Victim
	peer.Refuses(t, func() error {
		_, err := n.Request(t.Context(), peer.ID, hostile.Message[*wire.Replicate](t), time.Minute)
		return err
	}, wire.KindVersionReply)
}
