package daemon

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// patience bounds the wait for a request, for the answer to a simple one, and for a command to take
// an event once its session goes down.
const patience = 10 * time.Second

// A message has one of its groups of fields set.
type message struct {
	// From the command.
	Run    *runRequest
	Status bool
	Down   bool
	Stop   bool // ends the job of this connection
	Now    bool // with Down or Stop: only clean up
	Answer *answer

	// From the session.
	Event    []byte // in its JSON form
	Output   *output
	Call     *call
	Withdraw int // a call

	// Its last message.
	Info   *runner.Info
	Result *result
}

type runRequest struct {
	Version string
	Job     workload.Job
}

// output is an event that is too frequent and too large for JSON.
type output struct {
	Time time.Time
	Run  string
	Data record.OutputWritten
}

// A call is a question for the user, or else asks for a set of packages.
type call struct {
	Number         int
	Site, Question string
	Secret         bool
	Platform       string
	Lacks          []string
}

type answer struct {
	Number      int
	Text, Error string
}

// result is a [runner.Result]. JSON keeps its pointers to zero, which gob would drop.
type result struct {
	JSON       []byte
	Out, Error string
}

func resultOf(r runner.Result) message {
	out := &result{Out: r.Out, Error: textOf(r.Err)}
	r.Err = nil
	out.JSON, _ = json.Marshal(r) // without it the command tells an error
	return message{Result: out}
}

func (r *result) decode() (out runner.Result, err error) {
	if r == nil {
		return out, errors.New("its answer has no result")
	}
	err = json.Unmarshal(r.JSON, &out)
	out.Out, out.Err = r.Out, errorOf(r.Error)
	return out, err
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func errorOf(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}

// A conn sends messages from any goroutine, and receives them on one.
type conn struct {
	in  *gob.Decoder
	mu  sync.Mutex
	w   *bufio.Writer // keeps its first error
	out *gob.Encoder
}

func newConn(r io.Reader, w io.Writer) *conn {
	b := bufio.NewWriterSize(w, 16<<10)
	return &conn{in: gob.NewDecoder(r), w: b, out: gob.NewEncoder(b)}
}

func (c *conn) send(m message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.out.Encode(m), c.w.Flush())
}

// tell sends a message to somebody who may be gone, which the reader of the connection finds out.
func (c *conn) tell(m message) { _ = c.send(m) }

func (c *conn) receive() (m message, err error) {
	err = c.in.Decode(&m)
	return m, err
}
