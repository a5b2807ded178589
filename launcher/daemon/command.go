package daemon

import (
	"context"
	"errors"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A command is the session's view of the process at the other end of a connection.
type command struct {
	*conn
	graceful, now chan struct{} // closed when it wants its request stopped
	gone          chan struct{}

	mu      sync.Mutex
	number  int
	answers map[int]chan *answer
}

var errGone = errors.New("the command that started it has ended")

func newCommand(c *conn) *command {
	return &command{conn: c, graceful: make(chan struct{}), now: make(chan struct{}), gone: make(chan struct{}), answers: make(map[int]chan *answer)}
}

// listen takes what the command says after its request, until the connection ends.
func (c *command) listen() {
	defer close(c.gone)
	graceful, now := sync.OnceFunc(func() { close(c.graceful) }), sync.OnceFunc(func() { close(c.now) })
	for {
		m, err := c.receive()
		switch {
		case err != nil:
			return
		case m.Stop && m.Now:
			now()
		case m.Stop:
			graceful()
		case m.Answer != nil:
			c.mu.Lock()
			select {
			case c.answers[m.Answer.Number] <- m.Answer:
			default: // the call was withdrawn
			}
			c.mu.Unlock()
		}
	}
}

// event returns when the command has room for an event, or is gone.
func (c *command) event(e record.Event) {
	if o, ok := e.Data.(record.OutputWritten); ok {
		c.tell(message{Output: &output{e.Time, e.Run, o}})
	} else if line, err := record.EncodeEvent(e); err == nil {
		c.tell(message{Event: line})
	}
}

func (c *command) call(ctx context.Context, q call) (string, error) {
	answered := make(chan *answer, 1)
	c.mu.Lock()
	c.number++
	q.Number = c.number
	c.answers[q.Number] = answered
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.answers, q.Number)
	}()
	c.tell(message{Call: &q})
	select {
	case a := <-answered:
		return a.Text, errorOf(a.Error)
	case <-c.gone:
		return "", errGone
	case <-ctx.Done():
		c.tell(message{Withdraw: q.Number})
		return "", context.Cause(ctx)
	}
}

func (c *command) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	return c.call(ctx, call{Site: site, Question: question, Secret: secret})
}

func (c *command) preparePackages(ctx context.Context, platform string, lacks []string) error {
	_, err := c.call(ctx, call{Platform: platform, Lacks: lacks})
	return err
}
