package sweep

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileTailReply(t *testing.T) {
	peer := hostile.NewPeer(t)
	peer.Refuses(t, func() error {
		_, err := askTail(t.Context(), peer.Victim, wire.Peer{ID: peer.ID}, 1, &wire.TailWanted{Job: wire.JobID{1}, Attempt: 1})
		return err
	})
}
