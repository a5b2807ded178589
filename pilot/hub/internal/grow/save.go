package grow

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Write saves the launcher's instructions and the state of the batch jobs to w. now and wall are the
// current time on the node's monotonic clock and on the wall clock.
func (g *Growth) Write(w io.Writer, now mono.Instant, wall time.Time) error {
	if err := binary.Write(w, binary.BigEndian, wall.Add(g.receivedAt.Sub(now)).UnixNano()); err != nil {
		return err
	}
	if err := wire.WriteFrame(w, &g.Order); err != nil {
		return err
	}
	return wire.WriteFrame(w, g.Report())
}

// Read restores a Growth that [Growth.Write] has saved, possibly before a reboot. The state of jobs that
// are not done is reset to unknown.
func Read(r io.Reader, now mono.Instant, wall time.Time) (*Growth, error) {
	var receivedNanos int64
	if err := binary.Read(r, binary.BigEndian, &receivedNanos); err != nil {
		return nil, fmt.Errorf("read the time of the grow order: %w", err)
	}

	order, err := wire.ReadAs[*wire.GrowOrder](r, 0)
	if err != nil {
		return nil, err
	}
	done, err := wire.ReadAs[*wire.Grown](r, 0)
	if err != nil {
		return nil, err
	}
	if order.Seq == 0 || order.Seq != done.Seq {
		return nil, errors.New("the saved grow order does not match its progress record")
	}

	g := New(now.Add(-max(0, wall.Sub(time.Unix(0, receivedNanos)))), *order)
	g.watchedSince = now
	g.jobs = nil
	for _, j := range done.Jobs {
		if j.State != wire.GrowDone {
			j.State = wire.GrowUnknown
		}
		g.jobs = append(g.jobs, growJob{GrowJob: j})
	}

	g.Done = *done
	g.Done.Jobs = nil
	return g, nil
}
