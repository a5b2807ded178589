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
			t.Errorf("ReadAs of a %T returned %+v, want nil", m, got)
		}
		return err
	}, wire.KindAccepted)
	hostile.Refuses(t, func(m wire.Message) error {
		_, _, err := wire.ReadAnswer(hostile.NewConn(m))
		return err
	}, wire.KindMissing)
}
