package inventory_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// Neither side accepts a message of another protocol in place of a reply or a list.
func TestHostileMessages(t *testing.T) {
	hostile.Refuses(t, func(wrong wire.Message) error {
		return inventory.Send(t.Context(), hostile.NewConn(wrong), inventory.Report{}, nil)
	})
	hostile.Refuses(t, func(wrong wire.Message) error {
		report := inventory.Report{Count: 1}
		_, err := report.ReceiveList(t.Context(), hostile.NewConn(wrong))
		return err
	})
}
