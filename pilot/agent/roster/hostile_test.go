package roster

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A wrong message ends the stream: the reader neither uses it nor reads the next one.
func TestHostilePrimary(t *testing.T) {
	for _, m := range hostile.Messages(t) {
		c := hostile.NewConn(m, m)
		new(Roster).receive(c)
		if _, err := wire.ReadFrame(c, 0); err != nil {
			t.Errorf("the stream is read on after a %T", m)
		}
	}
}
