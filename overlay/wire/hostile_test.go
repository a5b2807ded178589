package wire_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestReadAs(t *testing.T) {
	hostile.Refuses(t, func(m wire.Message) error {
		got, err := wire.ReadAs[*wire.Accepted](hostile.NewConn(m), 0)
		if got != nil {
			t.Errorf("a %T is read as %+v", m, got)
		}
		return err
	}, wire.KindAccepted)
	hostile.Refuses(t, func(m wire.Message) error {
		_, _, err := wire.ReadAnswer(hostile.NewConn(m))
		return err
	}, wire.KindMissing)
}
