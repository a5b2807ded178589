package control

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Follower is the client's end of a [StreamRoute]. All fields are optional.
type Follower struct {
	// Event is called with each event, in order. The stream waits while it runs.
	Event func(record.Event)
	// Skipped is called with the number of output events that the server dropped for a slow client.
	Skipped func(events int64)

	// Ask and PreparePackages answer the methods of [Stream] with the same names. Several calls may
	// run at once. The context of a call ends when its question is withdrawn or the stream ends.
	Ask             gat.Asker
	PreparePackages func(ctx context.Context, layer wire.Digest, platform string, lacks []string) error

	// Closing Stop asks the server for a graceful stop, and closing StopNow for an immediate one. The
	// server's handler receives the request through [Stream.Stop] or [Stream.StopNow].
	Stop    <-chan struct{}
	StopNow <-chan struct{}
}

// FollowPipe follows a stream of [NewPipeStream] and returns its result. It closes toServer.
func FollowPipe[Result any](fromServer io.Reader, toServer io.WriteCloser, f Follower) (Result, error) {
	return follow[Result](context.Background(), bufio.NewReader(fromServer), toServer, f)
}

// follow handles the lines of a stream until the last one. It closes toServer.
func follow[Result any](ctx context.Context, lines *bufio.Reader, toServer io.WriteCloser, f Follower) (Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	c := &conversation{Follower: f, toServer: toServer, withdraw: make(map[int]context.CancelFunc)}
	defer c.wg.Wait()
	defer toServer.Close()
	defer cancel()
	c.wg.Go(func() { c.forwardStop(ctx) })

	data, err := c.receive(ctx, lines)
	if err != nil {
		var none Result
		return none, err
	}
	return format.UnmarshalJSON[Result](data, false)
}

// A conversation holds the state of a [Follower] during one stream.
type conversation struct {
	Follower
	wg       sync.WaitGroup
	withdraw map[int]context.CancelFunc // cancels the handling of a question, by question ID; used only by the method receive

	writing  sync.Mutex
	toServer io.Writer
}

// receive returns the JSON form of the stream's result. It ignores lines of unknown types.
func (c *conversation) receive(ctx context.Context, lines *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		var err error
		line, err = readLine(lines, line, maxReply)
		if err != nil {
			return nil, err
		}

		if e, err := record.DecodeEvent(line); err == nil {
			if c.Event != nil {
				c.Event(e)
			}
			continue
		}

		m, err := format.UnmarshalJSON[message](line, false)
		switch {
		case err != nil:
			// Skip the line: a run's stored events may include one that was damaged on the disk.
		case m.Type == typeResult:
			return m.Result, nil
		case m.Type == typeError && m.Error != nil:
			return nil, m.Error
		case m.Type == typeSkipped && c.Skipped != nil:
			c.Skipped(m.Skipped)
		case m.Type == typeQuestion:
			questionCtx, withdraw := context.WithCancel(ctx)
			c.withdraw[m.ID] = withdraw
			c.wg.Go(func() { c.answer(questionCtx, m) })
		case m.Type == typeWithdrawn && c.withdraw[m.ID] != nil:
			c.withdraw[m.ID]()
		}
	}
}

func (c *conversation) answer(ctx context.Context, question message) {
	reply := message{Type: typeAnswer, ID: question.ID}
	var err error
	switch {
	case question.Prompt != nil && c.Ask != nil:
		p := question.Prompt
		reply.Answer, err = c.Ask(ctx, p.Site, p.Text, p.Secret)
	case question.Packages != nil && c.PreparePackages != nil:
		p := question.Packages
		err = c.PreparePackages(ctx, p.Layer, p.Platform, p.Missing)
	default:
		err = errors.New("this command cannot prompt the user")
	}
	if err != nil {
		reply.Error = asError(err)
	}
	if ctx.Err() == nil {
		c.send(reply)
	}
}

func (c *conversation) forwardStop(ctx context.Context) {
	stop := c.Stop
	for {
		select {
		case <-stop:
			c.send(message{Type: typeStop})
			stop = nil
		case <-c.StopNow:
			c.send(message{Type: typeStop, Now: true})
			return
		case <-ctx.Done():
			return
		}
	}
}

// send writes a message to the server. It ignores errors, because receive detects a closed connection.
func (c *conversation) send(m message) {
	line, _ := format.MarshalJSON(m) // encoding a client's message cannot fail
	c.writing.Lock()
	defer c.writing.Unlock()
	_, _ = c.toServer.Write(line)
}
