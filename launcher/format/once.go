package format

import "sync"

// maxOnce is the maximum number of distinct texts that a [Once] accepts.
const maxOnce = 1000

// Once suppresses repeated messages. The zero value is ready to use. It is safe for concurrent use.
type Once struct {
	mu   sync.Mutex
	seen map[string]bool
}

// First reports whether text has not been seen before. After 1000 distinct texts it always returns false.
func (o *Once) First(text string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.seen[text] || len(o.seen) == maxOnce {
		return false
	}
	if o.seen == nil {
		o.seen = make(map[string]bool)
	}
	o.seen[text] = true
	return true
}
