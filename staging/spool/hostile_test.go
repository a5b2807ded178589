package spool

import (
	"context"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestHostileOutputStream(t *testing.T) {
	t.Parallel()
	send := func(replies ...wire.Message) error {
		s := New(wire.Output{Job: wire.JobID{1}, Attempt: 1, FD: 1}, nil, Options{})
		return s.sendOver(t.Context(), func(context.Context) (staging.Stream, error) { return hostile.NewConn(replies...), nil })
	}
	hostile.Refuses(t, func(m wire.Message) error { return send(m) }, wire.KindResume)
	hostile.Refuses(t, func(m wire.Message) error { return send(new(wire.Resume), m) }, wire.KindReceived)
	hostile.Refuses(t, func(m wire.Message) error {
		_, err := ReadOutput(t.Context(), hostile.NewConn(m))
		return err
	}, wire.KindOutput)
}
