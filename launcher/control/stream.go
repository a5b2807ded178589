package control

import (
	"bufio"
	"context"
	"io"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Stream is the server's end of a [StreamRoute]. It is safe for concurrent use.
//
// A write blocks until the client has room for it, so a slow client slows down the sender.
// [Stream.LimitWrites] bounds that wait. After a failed write, and after [Stream.Finish], nothing more
// is sent.
type Stream struct {
	stop    chan struct{}
	stopNow chan struct{}

	writing sync.Mutex // held during a write; taken before mu
	out     io.Writer
	line    []byte // reusable buffer for encoding events

	mu           sync.Mutex
	setDeadline  func(time.Time) error
	writeTimeout time.Duration // 0 means no timeout
	writeErr     error         // error that ended the stream; once set, nothing more is sent
	lastID       int
	questions    map[int]chan message // unanswered questions; nil once no answer can arrive
}

func newStream(out io.Writer, setDeadline func(time.Time) error) *Stream {
	return &Stream{
		stop:        make(chan struct{}),
		stopNow:     make(chan struct{}),
		out:         out,
		setDeadline: setDeadline,
		questions:   make(map[int]chan message),
	}
}

// maxPipeLine bounds a line that the client of a pipe stream sends.
const maxPipeLine = 64 << 10

// NewPipeStream returns a stream to a parent process that calls [FollowPipe]. The returned context
// ends when in does. The caller must call [Stream.Finish].
func NewPipeStream(in io.Reader, out io.Writer) (context.Context, *Stream) {
	ctx, cancel := context.WithCancelCause(context.Background())
	s := newStream(out, func(time.Time) error { return nil })
	// Nothing waits for this goroutine, which ends when in does.
	go func() { cancel(s.receive(bufio.NewReader(in), maxPipeLine)) }()
	return ctx, s
}

// Event sends an event. It drops the event if the client is gone.
func (s *Stream) Event(e record.Event) {
	s.writing.Lock()
	defer s.writing.Unlock()
	var err error
	s.line, err = record.AppendEvent(s.line[:0], e)
	if err == nil {
		_ = s.writeLocked(s.line)
	}
}

// Ask prompts the client's user and waits for the answer. It is a [gat.Asker]. If ctx ends first, the
// question is withdrawn. Answers are not stored or logged.
func (s *Stream) Ask(ctx context.Context, site, question string, secret bool) (string, error) {
	return s.ask(ctx, message{Prompt: &prompt{Site: site, Text: question, Secret: secret}})
}

// PreparePackages waits until the client has put a layer of the job's packages for a platform into the
// cache. Only the client has the registry settings and logins of the user's environment.
func (s *Stream) PreparePackages(ctx context.Context, layer wire.Digest, platform string, lacks []string) error {
	_, err := s.ask(ctx, message{Packages: &packageRequest{Layer: layer, Platform: platform, Missing: lacks}})
	return err
}

// Stop returns a channel that is closed when the client asks for a graceful stop.
func (s *Stream) Stop() <-chan struct{} { return s.stop }

// StopNow returns a channel that is closed when the client asks to stop at once.
func (s *Stream) StopNow() <-chan struct{} { return s.stopNow }

// LimitWrites makes the current write and each later write fail if it takes longer than timeout.
func (s *Stream) LimitWrites(timeout time.Duration) {
	s.mu.Lock()
	s.writeTimeout = timeout
	s.mu.Unlock()
	_ = s.renewDeadline() // the next write returns the error
}

// Finish sends the last line: err, or the result if err is nil. [StreamRoute.Handle] calls it with
// the return values of the handler.
func (s *Stream) Finish(result any, err error) {
	last := message{Type: typeResult}
	if err == nil {
		last.Result, err = format.MarshalJSON(result)
	}
	if err != nil {
		last = message{Type: typeError, Error: asError(err)}
	}
	line, _ := format.MarshalJSON(last) // cannot fail, because the result is already valid JSON
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.writeLocked(line) // fails only if the client is gone
	s.fail(ErrClientGone)
}

func (s *Stream) ask(ctx context.Context, question message) (string, error) {
	answered := make(chan message, 1)
	s.mu.Lock()
	if s.questions == nil {
		s.mu.Unlock()
		return "", ErrClientGone
	}
	s.lastID++
	id := s.lastID
	s.questions[id] = answered
	s.mu.Unlock()
	defer s.takeQuestion(id)

	question.Type = typeQuestion
	question.ID = id
	if s.send(question) != nil {
		return "", ErrClientGone
	}
	select {
	case answer, ok := <-answered:
		if !ok {
			return "", ErrClientGone
		}
		if answer.Error != nil {
			return "", answer.Error
		}
		return answer.Answer, nil
	case <-ctx.Done():
		_ = s.send(message{Type: typeWithdrawn, ID: id}) // a disconnected client has no prompt to withdraw
		return "", context.Cause(ctx)
	}
}

// takeQuestion removes a pending question and returns its answer channel, or nil if it is not pending.
func (s *Stream) takeQuestion(id int) chan<- message {
	s.mu.Lock()
	defer s.mu.Unlock()
	answered := s.questions[id]
	delete(s.questions, id)
	return answered
}

// receive handles the client's messages until a line cannot be read or decoded, and returns that error.
func (s *Stream) receive(in *bufio.Reader, maxLine int) error {
	defer s.failQuestions()
	stop := sync.OnceFunc(func() { close(s.stop) })
	stopNow := sync.OnceFunc(func() { close(s.stopNow) })
	for {
		line, err := readLine(in, nil, maxLine)
		if err != nil {
			return err
		}
		m, err := format.UnmarshalJSON[message](line, false)
		switch {
		case err != nil:
			return asError(err)
		case m.Type == typeStop && m.Now:
			stopNow()
		case m.Type == typeStop:
			stop()
		case m.Type == typeAnswer:
			if answered := s.takeQuestion(m.ID); answered != nil {
				answered <- m
			}
		}
	}
}

// failQuestions ends all waiting and future questions with [ErrClientGone].
func (s *Stream) failQuestions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, answered := range s.questions {
		close(answered)
	}
	s.questions = nil
}

func (s *Stream) send(m message) error {
	line, err := format.MarshalJSON(m)
	if err != nil {
		return err
	}
	return s.write(line)
}

func (s *Stream) write(lines []byte) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.writeLocked(lines)
}

func (s *Stream) writeLocked(lines []byte) error {
	if err := s.renewDeadline(); err != nil {
		return err
	}
	_, err := s.out.Write(lines)
	if err != nil {
		s.fail(err)
	}
	return err
}

// renewDeadline restarts the write timeout, if there is one. It returns an error if the stream has ended.
func (s *Stream) renewDeadline() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr == nil && s.writeTimeout > 0 {
		_ = s.setDeadline(time.Now().Add(s.writeTimeout)) // if the connection is closed, the next write reports the error
	}
	return s.writeErr
}

func (s *Stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeErr = err
}

var _ gat.Asker = (*Stream)(nil).Ask
