package provision_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestHostileHub(t *testing.T) {
	ctx := t.Context()
	hub := hostile.NewPeer(t)
	client := provision.HubClient{Endpoint: hub.Victim}
	hub.Refuses(t, func() error {
		_, err := client.Dial(ctx, hub.ID, "node:22")
		return err
	}, wire.KindAccepted)
	hub.Refuses(t, func() error {
		_, err := client.Listen(ctx, hub.ID, wire.Listen{Host: "127.0.0.1"})
		return err
	}, wire.KindListening)
	hub.Refuses(t, func() error {
		_, err := client.Grow(ctx, hub.ID, new(wire.GrowOrder))
		return err
	}, wire.KindGrown)
}
