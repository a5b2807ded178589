package main

import (
	"testing"
	"time"
)

// The timeout command sends its signal twice. That must not skip the collection of results.
func TestSimultaneousSignalsCountAsOne(t *testing.T) {
	st := &stopper{graceful: make(chan struct{}), now: make(chan struct{}), pending: make(chan func(), 8)}
	first := time.Now()
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{0, 1}, {time.Millisecond, 1}, {time.Second, 2}} {
		if st.interrupt(first.Add(c.after)); st.count != c.want {
			t.Errorf("after %v: %d interrupts, want %d", c.after, st.count, c.want)
		}
	}
}
