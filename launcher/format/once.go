package format

import "sync"

// maxOnce is how many texts a [Once] lets through.
const maxOnce = 1000

// Once knows which texts were said. The zero value is ready; it is safe for concurrent use.
type Once struct {
	mu   sync.Mutex
	said map[string]bool
}

// First reports whether a text is new, and not one of very many.
func (o *Once) First(text string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.said[text] || len(o.said) == maxOnce {
		return false
	}
	if o.said == nil {
		o.said = make(map[string]bool)
	}
	o.said[text] = true
	return true
}
