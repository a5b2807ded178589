package record

import (
	"sync"
	"time"
)

// An emitter tells a run's events to its journal and its user, in order, on a
// goroutine of its own: nobody but who brings output waits for a slow user.
type Emitter struct {
	run     string
	journal *Journal
	user    func(Event)

	mu     sync.Mutex
	queue  []told
	quotas quotas
	wake   chan struct{} // takes one value
	over   chan struct{} // closed by close
	done   chan struct{} // closed when everything was told
}

type told struct {
	event Event
	heard chan struct{} // closed once the user has heard it; may be nil
}

func NewEmitter(run string, journal *Journal, user func(Event)) *Emitter {
	if user == nil {
		user = func(Event) {}
	}
	e := &Emitter{run: run, journal: journal, user: user, quotas: make(quotas),
		wake: make(chan struct{}, 1), over: make(chan struct{}), done: make(chan struct{})}
	go e.tell()
	return e
}

// Emit queues an event. It drops warnings, notes and changes of a site that has caused too many.
func (e *Emitter) Emit(d EventData) {
	now := time.Now()
	e.mu.Lock()
	d = e.quotas.admit(now, d)
	e.mu.Unlock()
	if d != nil {
		e.put(told{event: Event{Time: now, Run: e.run, Data: d}})
	}
}

// Output tells a piece of output and waits until it was heard.
func (e *Emitter) Output(d OutputWritten) {
	heard := make(chan struct{})
	e.put(told{event: Event{Time: time.Now(), Run: e.run, Data: d}, heard: heard})
	select {
	case <-heard:
	case <-e.done:
	}
}

func (e *Emitter) put(t told) {
	e.mu.Lock()
	e.queue = append(e.queue, t)
	e.mu.Unlock()
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

func (e *Emitter) tell() {
	defer close(e.done)
	for {
		over := false
		select {
		case <-e.wake:
		case <-e.over:
			over = true
		}
		e.mu.Lock()
		list := e.queue
		e.queue = nil
		e.mu.Unlock()
		for _, t := range list {
			e.journal.Write(t.event) // its error was told with the first event that could not be written
			e.user(t.event)
			if t.heard != nil {
				close(t.heard)
			}
		}
		if over {
			return
		}
	}
}

// Close tells what is queued and ends.
func (e *Emitter) Close() {
	close(e.over)
	<-e.done
}
