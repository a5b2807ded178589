package swarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/internal/compress"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// An upload is the sending end of a stream that carries pieces of a file set to one peer.
type upload struct {
	buffers      *buffers
	pieces       []piece
	source       staging.Source
	count        *counter // counts the content sent
	have         func() (pieces picker.Bits, changed <-chan struct{})
	choose       func(wire.PieceWanted) int
	clientPieces func() picker.Bits // returns the pieces of the file set that the receiving peer has; nil if this node has had all of them from the start
	allowed      func() bool        // reports whether the client may still be served

	out       compress.Buffer
	announced picker.Bits
	changed   <-chan struct{} // closed when this node has received more of the file set
}

// run serves the client until it ends the stream.
func (u *upload) run(ctx context.Context, s staging.Stream, compressed bool) error {
	g, ctx := errgroup.WithContext(ctx)
	w := staging.Watch(ctx, s, staging.ServeIdle)
	defer w.Stop()
	u.out = compress.NewBuffer(&meter{Stream: s, wrote: func(int) error { w.Touch(); return nil }}, compressed)
	asks := make(chan wire.PieceWanted, picker.MaxAsks)
	g.Go(func() error { return u.listen(s, asks) })
	g.Go(func() error { return u.answer(ctx, asks) })
	if err := g.Wait(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func (u *upload) listen(r io.Reader, asks chan<- wire.PieceWanted) error {
	for {
		m, err := read[*wire.PieceWanted](r)
		if err != nil {
			return err
		}
		if m.Piece >= len(u.pieces) || len(asks) == cap(asks) {
			return fmt.Errorf("%w: request for piece %d of %d, with %d requests already queued", wire.ErrInvalid, m.Piece, len(u.pieces), len(asks))
		}
		asks <- *m
	}
}

func (u *upload) answer(ctx context.Context, asks <-chan wire.PieceWanted) error {
	beat := time.NewTicker(heartbeatInterval)
	defer beat.Stop()
	err := u.announce()
	for err == nil {
		select {
		case <-u.changed: // tell the peer about newly received data before answering its next request
			err = u.announceNew()
		default:
		}

		if err == nil {
			err = u.out.Flush()
		}
		if err != nil {
			break
		}

		select {
		case <-u.changed:
		case <-beat.C:
			err = u.announce()
		case m := <-asks:
			err = u.send(ctx, u.choose(m))
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}

// announceNew tells the peer which pieces of the file set this node has, unless the peer already has all
// that are new since the last announcement.
func (u *upload) announceNew() error {
	var have picker.Bits
	have, u.changed = u.have()
	theirs := u.clientPieces()
	if !u.allowed() {
		return staging.ErrNotHeld
	}
	for i, word := range have {
		if i >= len(theirs) || word&^u.announced[i]&^theirs[i] != 0 {
			return u.announce()
		}
	}
	return nil
}

// announce tells the peer which pieces of the file set this node has.
func (u *upload) announce() error {
	u.announced, u.changed = u.have()
	if !u.allowed() {
		return staging.ErrNotHeld
	}
	return wire.WriteFrame(u.out, &wire.Have{Pieces: u.announced})
}

func (u *upload) send(ctx context.Context, n int) error {
	if n == wire.AnyPiece {
		return wire.WriteFrame(u.out, &wire.Piece{Piece: n})
	}

	buf, err := u.buffer(ctx, u.pieces[n].size)
	if err != nil {
		return err
	}
	defer u.buffers.put(buf)

	rest := *buf
	for _, c := range u.pieces[n].chunks {
		data, err := u.source.Blob(ctx, c.Digest, rest[:0:c.Size])
		if err != nil {
			return wire.WriteFrame(u.out, &wire.Piece{Piece: n, Error: wire.Text(err.Error())})
		}
		// The copy has no effect, unless Blob returned its own memory instead of filling the buffer.
		rest = rest[copy(rest[:c.Size], data):]
	}

	if err := wire.WriteFrame(u.out, &wire.Piece{Piece: n}); err != nil {
		return err
	}
	u.count.content.Add(u.pieces[n].size)
	_, err = u.out.Write(*buf)
	return err
}

// buffer waits for a buffer, and sends heartbeats meanwhile.
func (u *upload) buffer(ctx context.Context, size int64) (*[]byte, error) {
	for {
		beat, cancel := timing.WithTimeout(ctx, heartbeatInterval)
		buf, err := u.buffers.get(beat, size)
		cancel()
		if err == nil || ctx.Err() != nil {
			return buf, err
		}
		if err := cmp.Or(u.announce(), u.out.Flush()); err != nil {
			return nil, err
		}
	}
}
