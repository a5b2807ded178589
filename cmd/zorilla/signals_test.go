package main

import (
	"testing"
	"time"
)

// The command timeout signals twice. Results must still come home.
func TestSignalsAtOnceCountAsOne(t *testing.T) {
	st := &stopper{graceful: make(chan struct{}), now: make(chan struct{}), words: make(chan func(), 8)}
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
