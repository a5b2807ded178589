package agent

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// waitEvery is the interval between "wait" replies to a pilot while its file set is built.
const waitEvery = 10 * time.Second

// AnswerWithSet calls build and replies with the name of the file set, or with the error. Until build
// returns, it sends a "wait" reply every waitEvery.
func AnswerWithSet(ctx context.Context, st *transport.Stream, build func() (staging.Name, error)) {
	answer := make(chan *wire.Packages, 1)
	go func() {
		name, err := build()
		a := &wire.Packages{Root: name.Root, Times: name.Times}
		if err != nil {
			a = &wire.Packages{Error: wire.Text(err.Error())}
		}
		answer <- a
	}()

	tick := time.NewTicker(waitEvery)
	defer tick.Stop()
	for {
		var a *wire.Packages
		select {
		case a = <-answer:
		case <-tick.C:
			a = &wire.Packages{Wait: true}
		case <-ctx.Done():
			return
		}
		if !transport.Reply(st, a) || !a.Wait {
			return
		}
	}
}
