package packages

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
)

func TestHostilePlatformReply(t *testing.T) {
	peer := hostile.NewPeer(t)
	peer.Refuses(t, func() error {
		_, err := askPlatform(t.Context(), peer.Victim, peer.ID)
		return err
	})
}
