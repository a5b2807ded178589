package provision_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileHub(t *testing.T) {
	ctx, hub := t.Context(), hostile.NewPeer(t)
	hub.Refuses(t, func() error {
		_, err := provision.DialThroughHub(ctx, hub.Victim, hub.ID, "node:22")
		return err
	}, wire.KindAccepted)
	hub.Refuses(t, func() error {
		_, err := provision.CallListen(ctx, hub.Victim, hub.ID, wire.Listen{Host: "127.0.0.1"})
		return err
	}, wire.KindListening)
	hub.Refuses(t, func() error {
		_, err := provision.CallGrow(ctx, hub.Victim, hub.ID, new(wire.GrowOrder))
		return err
	}, wire.KindGrown)
}
