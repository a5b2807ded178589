package gang

import (
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// unstored is the set of attempts whose results this launcher has not stored. It is safe for concurrent use.
//
// It starts with the first attempt of every rank, because a hub may start that one while the launcher is away. An attempt
// that is lost stays in the set, because a hub may have its only copy.
type unstored struct {
	mu       sync.Mutex
	attempts map[wire.Attempt]bool
}

func newUnstored(workers int) *unstored {
	u := &unstored{attempts: make(map[wire.Attempt]bool)}
	for rank := range uint32(workers) {
		u.add(wire.Attempt{Rank: rank, Attempt: 1})
	}
	return u
}

func (u *unstored) add(a wire.Attempt) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.attempts[a] = true
}

// downloaded records that a download has ended with err. The files for a restart are not the attempt's results.
func (u *unstored) downloaded(c core.Collect, err error) {
	if err != nil || c.Save {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.attempts, c.Bundle.Worker.Attempt)
}

func (u *unstored) isEmpty() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.attempts) == 0
}
