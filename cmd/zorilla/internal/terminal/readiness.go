package terminal

import (
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// readinessAge is the age of a run from which a live terminal says that its sites can continue alone. Nobody closes the
// laptop on a shorter run. A log gets the line at once, because scripts wait for it.
const readinessAge = 15 * time.Second

// readinessLines prints the statements about a run's need for this machine. It is safe for concurrent use.
type readinessLines struct {
	screen *Screen

	mu      sync.Mutex
	delayed record.Noted // the newest statement; its Text is empty if none is due
	timer   *time.Timer
	repeats repeats
}

// update replaces the delayed statement, and prints the new one when it is due. An obstacle is due at once.
func (l *readinessLines) update(n record.Noted, runStarted time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget()
	l.delayed = n

	delay := time.Until(runStarted.Add(readinessAge))
	if delay <= 0 || n.Code != record.NoteSiteContinues {
		l.print()
		return
	}
	l.timer = time.AfterFunc(delay, l.flush)
}

// flush prints the delayed statement.
func (l *readinessLines) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.print()
}

// discard drops the delayed statement, because the run has ended.
func (l *readinessLines) discard() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget()
}

// print prints the delayed statement, if there is one. The caller holds l.mu.
func (l *readinessLines) print() {
	if n := l.delayed; n.Text != "" {
		l.screen.Printf("%s", l.repeats.addNewHints(hint.SiteLabel(n.Site)+n.Text, n.Hints...))
	}
	l.forget()
}

// forget drops the delayed statement. The caller holds l.mu.
func (l *readinessLines) forget() {
	l.delayed = record.Noted{}
	if l.timer != nil {
		l.timer.Stop()
	}
}
