package roster

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An invalid message ends the stream. The reader neither applies it nor reads the next one.
func TestHostilePrimary(t *testing.T) {
	for _, m := range hostile.Messages(t) {
		c := hostile.NewConn(m, m)
		new(source).receive(t.Context(), c)
		if _, err := wire.ReadFrame(c, 0); err != nil {
			t.Errorf("receive continued to read after a %T", m)
		}
	}
}
