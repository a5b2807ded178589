package agent

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestHostileReplyAboutSiteFile(t *testing.T) {
	peer := hostile.NewPeer(t)
	a := New(system.Real{}, nil, nil)
	a.ep = peer.Victim
	request := hostile.Message[*wire.SiteFileWanted](t)
	peer.Refuses(t, func() error {
		_, err := a.AskSiteFile(t.Context(), peer.ID, request)
		return err
	}, wire.KindSiteFile)
}
