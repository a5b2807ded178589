package record

import (
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
)

// An Emitter delivers a run's events, in order, to its [Journal] and to the caller's callback. It has its
// own goroutine, so a slow callback blocks only the callers of [Emitter.Output].
type Emitter struct {
	run     string
	journal *Journal
	user    func(Event)

	mu      sync.Mutex
	queue   []queuedEvent
	quotas  quotas
	wake    chan struct{} // signals that events are queued; has a buffer of one
	closing chan struct{} // closed by Close
	done    chan struct{} // closed when all events are delivered
}

type queuedEvent struct {
	event     Event         // has no data if it only marks a position for Flush
	delivered chan struct{} // closed once the event is delivered; may be nil
}

// NewEmitter returns an Emitter that calls user for each event. User may be nil.
func NewEmitter(run string, journal *Journal, user func(Event)) *Emitter {
	if user == nil {
		user = func(Event) {}
	}
	e := &Emitter{run: run, journal: journal, user: user, quotas: make(quotas),
		wake: make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{})}
	go e.deliver()
	return e
}

// Emit queues an event and returns at once. If a site has exceeded its quota of warnings, notes or state
// changes, Emit drops the event. The text of a warning or note may end with hints from [hint.Add], which Emit
// moves to the event's Hints. A warning loses the logins and queries of its URLs.
func (e *Emitter) Emit(d EventData) {
	d = separateHints(d)
	if warning, ok := d.(Warned); ok {
		d = publicWarning(warning)
	}

	now := time.Now()
	e.mu.Lock()
	d = e.quotas.admit(now, d)
	e.mu.Unlock()
	if d != nil {
		e.put(queuedEvent{event: Event{Time: now, Run: e.run, Data: d}})
	}
}

func separateHints(d EventData) EventData {
	switch d := d.(type) {
	case Warned:
		text, hints := hint.Split(d.Text)
		d.Text = text
		d.Hints = append(hints, d.Hints...)
		return d
	case Noted:
		text, hints := hint.Split(d.Text)
		d.Text = text
		d.Hints = append(hints, d.Hints...)
		return d
	}
	return d
}

// Progress queues the update of a slow step. It is a reporter for [progress.WithReporter].
func (e *Emitter) Progress(u progress.Update) { e.Emit(Progressed(u)) }

// Output queues pieces of output and waits until they are delivered.
func (e *Emitter) Output(pieces ...OutputWritten) {
	if len(pieces) == 0 {
		return
	}
	now := time.Now()
	list := make([]queuedEvent, len(pieces))
	for i, d := range pieces {
		d.More = i < len(pieces)-1
		list[i].event = Event{Time: now, Run: e.run, Data: d}
	}
	e.putAndWait(list...)
}

// Flush waits until the queued events are delivered.
func (e *Emitter) Flush() { e.putAndWait(queuedEvent{}) }

func (e *Emitter) putAndWait(list ...queuedEvent) {
	delivered := make(chan struct{})
	list[len(list)-1].delivered = delivered
	e.put(list...)
	select {
	case <-delivered:
	case <-e.done:
	}
}

func (e *Emitter) put(list ...queuedEvent) {
	e.mu.Lock()
	e.queue = append(e.queue, list...)
	e.mu.Unlock()
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

func (e *Emitter) deliver() {
	defer close(e.done)
	for {
		over := false
		select {
		case <-e.wake:
		case <-e.closing:
			over = true
		}

		e.mu.Lock()
		list := e.queue
		e.queue = nil
		e.mu.Unlock()

		for _, t := range list {
			if t.event.Data != nil {
				t.event.Time = t.event.Time.Round(0) // the time between two events must include a suspension of this machine
				_ = e.journal.Write(t.event)         // the journal retains a write error, and its Close returns it
				e.user(t.event)
			}
			if t.delivered != nil {
				close(t.delivered)
			}
		}
		if over {
			return
		}
	}
}

// CloseWith is like Close, but first queues the run's last event.
func (e *Emitter) CloseWith(last Event) {
	e.put(queuedEvent{event: last})
	e.Close()
}

// Close delivers the queued events and stops the goroutine.
func (e *Emitter) Close() {
	close(e.closing)
	<-e.done
}
