package busy

import (
	"sync"
	"time"
)

// startTime is the time for which a contender needs the processors after it has been started.
const startTime = 3 * time.Second

// A Turnstile lets clusters and contenders start one at a time. Starting is the only part of a comparison that needs much
// processor time. The zero value is ready to use.
type Turnstile struct {
	mu sync.Mutex
}

// Pass waits for its turn and calls start. It returns when start does, but the next caller waits a little longer.
func (t *Turnstile) Pass(start func()) {
	t.mu.Lock()
	defer time.AfterFunc(startTime, t.mu.Unlock) // also if start fails the test
	start()
}
