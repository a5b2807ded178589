package launcher

import (
	"bytes"
	"sync"
	"time"
)

// Limits of an [eventBuffer].
const (
	maxBufferedEvents = 10_000
	maxBufferedOutput = 16 << 20 // bytes
)

// An eventBuffer holds the latest events of a job for any number of readers. Adding an event never
// blocks. The zero value is empty.
type eventBuffer struct {
	mu      sync.Mutex
	events  []Event
	dropped int // number of events dropped before events[0]
	output  int // bytes of output in events
	closed  bool
	changed chan struct{} // closed at the next change; nil if no reader waits
}

// add appends an event, and drops the oldest ones beyond the limits.
func (b *eventBuffer) add(e Event) {
	if piece, ok := e.Data.(OutputWritten); ok {
		piece.Data = bytes.Clone(piece.Data) // copy the output, because the event's sender reuses its buffer
		e.Data = piece
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, e)
	b.output += outputSize(e)
	for len(b.events) > maxBufferedEvents || b.output > maxBufferedOutput {
		b.output -= outputSize(b.events[0])
		b.events[0] = Event{}
		b.events = b.events[1:]
		b.dropped++
	}
	b.wake()
}

func outputSize(e Event) int {
	piece, _ := e.Data.(OutputWritten)
	return len(piece.Data)
}

// close ends the sequences of all readers after the last event.
func (b *eventBuffer) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.wake()
}

func (b *eventBuffer) wake() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// all is the [iter.Seq] of the events.
func (b *eventBuffer) all(yield func(Event) bool) {
	for position := 0; ; {
		e, count := b.next(position)
		if count == 0 || !yield(e) {
			return
		}
		position += count
	}
}

// next waits for the event at a position. It also returns the number of events that the result stands
// for, which is 0 at the end and may be more than 1 for an [EventsDropped].
func (b *eventBuffer) next(position int) (e Event, count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for position == b.dropped+len(b.events) && !b.closed {
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		changed := b.changed
		b.mu.Unlock()
		<-changed
		b.mu.Lock()
	}
	switch i := position - b.dropped; {
	case i < 0:
		return Event{Time: time.Now(), Data: EventsDropped{Count: -i}}, -i
	case i < len(b.events):
		return b.events[i], 1
	}
	return Event{}, 0
}
