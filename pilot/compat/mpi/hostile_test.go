package mpi

import (
	"context"
	"net"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
)

func TestInvalidWorkerMessagesAreRejected(t *testing.T) {
	pilot := &roster.Pilot{Site: "a", Host: "1"}
	table := &roster.Table{Network: wire.NetworkJob, Members: []roster.Member{{Pilot: pilot}, {Pilot: pilot}}}
	hostile.Refuses(t, func(m wire.Message) error {
		_, _, err := Meet(t.Context(), table, Offer{}, func(context.Context, int) (net.Conn, error) { return hostile.NewConn(m), nil })
		return err
	})
	hostile.Refuses(t, func(m wire.Message) error {
		return Attend(hostile.NewConn(m), Offer{}, func(Place) error { return nil })
	})
}
