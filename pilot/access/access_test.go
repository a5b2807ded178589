package access_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

func TestHostilePeer(t *testing.T) {
	hostile.Refuses(t, func(m wire.Message) error { return access.Ask(t.Context(), hostile.NewConn(m), access.Request{}) })
	hostile.Refuses(t, func(m wire.Message) error {
		_, err := access.Read(hostile.NewConn(m))
		return err
	})
}
