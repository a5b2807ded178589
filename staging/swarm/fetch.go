package swarm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/internal/compress"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// A fetch downloads the pieces of a file set that this pilot lacks, as its [picker.Picker] directs. One
// goroutine owns it, and the goroutines of the streams send that goroutine events.
type fetch struct {
	*Member
	picker    *picker.Picker
	known     *wire.Roster // the list of peers that was last passed to [picker.Picker.SetRoster]
	began     time.Time
	lastPiece mono.Instant
	downloads map[wire.NodeID]*download
	events    chan event
	running   sync.WaitGroup
}

// An event is a function that a stream's goroutine asks the goroutine of its [fetch] to run. It is ignored
// if the stream has ended meanwhile.
type event struct {
	of *download
	do func(now mono.Instant)
}

// A download is the receiving end of a stream that carries pieces of a file set from one peer.
type download struct {
	from  wire.Neighbour
	asks  chan wire.PieceWanted
	count *counter
	end   context.CancelFunc
}

// errRefused means that a peer did not send a part of the files that it claimed to have, or that the
// stream to the node that assigns peers has ended.
var errRefused = errors.New("refused")

// fetch downloads the missing parts of the file set from peers, and returns nil when the store has all of
// them.
func (m *Member) fetch(ctx context.Context) error {
	f := &fetch{Member: m, began: time.Now(), downloads: make(map[wire.NodeID]*download), events: make(chan event),
		picker: picker.NewPicker(0, picker.Config{Site: m.Site, Origin: m.Origin, Pieces: len(m.pieces), Have: m.have, Rand: newRand()})}

	defer f.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := time.NewTimer(picker.TickEvery)
	defer tick.Stop()
	idle := false // no event has arrived since the last tick

	for !f.picker.Done() {
		select {
		case <-m.rosters:
			f.known = m.currentRoster()
			f.picker.SetRoster(f.now(), f.known)
		case e := <-f.events:
			if f.downloads[e.of.from.ID] == e.of {
				e.do(f.now())
			}
		case <-tick.C:
			if f.now().Sub(f.lastPiece) > pieceTimeout {
				return fmt.Errorf("received no piece for %v", pieceTimeout)
			}
			now := f.now()
			f.picker.Tick(now)
			f.apply(ctx, f.picker.Ready())
			tick.Reset(f.picker.IdleTime(now))
			idle = true
			continue
		case <-ctx.Done():
			return context.Cause(ctx)
		}

		f.apply(ctx, f.picker.Ready())
		if idle {
			tick.Reset(picker.TickEvery)
			idle = false
		}
	}
	return nil
}

func (f *fetch) now() mono.Instant { return mono.At(time.Since(f.began)) }

func (f *fetch) apply(ctx context.Context, fx picker.Effects) {
	for _, id := range fx.Closes {
		if d := f.downloads[id]; d != nil {
			d.end()
			delete(f.downloads, id)
		}
	}

	for _, id := range fx.Opens {
		from, _ := neighbour(f.known, id)
		ctx, cancel := context.WithCancel(ctx)
		d := &download{from: from, asks: make(chan wire.PieceWanted, picker.MaxAsks), count: f.counter(from), end: cancel}
		f.downloads[id] = d
		f.running.Go(func() {
			err := f.download(ctx, d)
			f.post(ctx, d, func(now mono.Instant) { f.ended(now, id, err) })
		})
	}

	for _, a := range fx.Asks {
		select {
		case f.downloads[a.Source].asks <- a.PieceWanted:
		default: // drop the request, because the peer is not reading; another peer is asked when the answer is overdue
		}
	}
}

func (f *fetch) post(ctx context.Context, d *download, do func(now mono.Instant)) {
	select {
	case f.events <- event{d, do}:
	case <-ctx.Done():
	}
}

func (f *fetch) ended(now mono.Instant, id wire.NodeID, err error) {
	switch invalid := errors.Is(err, staging.ErrWrongBytes) || errors.Is(err, wire.ErrInvalid) || errors.Is(err, errRefused); {
	case !invalid:
		f.Log.Debug("download from peer failed", "peer", id.Short(), "error", err)
		f.picker.Failed(now, id)
	case id == f.Origin:
		f.leave(err)
	default:
		f.Log.Warn("peer sent invalid data and will not be used again", "peer", id.Short(), "error", err)
		f.picker.Ban(now, id)
	}
}

func (f *fetch) got(now mono.Instant, id wire.NodeID, n int) {
	f.picker.Got(now, id, n)
	if have := f.picker.Have(); have.Has(n) && !f.have.Has(n) {
		f.lastPiece = now
		f.update(func() {
			f.have = have
			f.missing = f.missing - f.pieces[n].size
		})
	}
}

// download opens a stream to one peer, and requests and receives parts of the file set until the stream
// fails. It runs in its own goroutine.
func (f *fetch) download(ctx context.Context, d *download) error {
	g, ctx := errgroup.WithContext(ctx)
	s, err := f.Open(ctx, d.from)
	if err != nil {
		return err
	}

	w := staging.Watch(ctx, s, idleTimeout)
	defer w.Stop()

	far := d.from.Site != f.Site
	var r io.Reader = bufio.NewReader(&meter{Stream: s, read: func(n int) error {
		defer w.Touch()
		return f.received(d.from, d.count, n)
	}})
	if far {
		r = compress.NewReader(r)
	}

	g.Go(func() error { return f.receive(ctx, d, r, w) })
	g.Go(func() error {
		err := wire.WriteFrame(s, &wire.SwarmJoin{Job: f.Job, Root: f.Root, Compress: far})
		for err == nil {
			select {
			case ask := <-d.asks:
				err = wire.WriteFrame(s, &ask)
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		return err
	})
	return g.Wait()
}

// maxRTT caps the measured round-trip time to a peer. The measurement can be too high, because the peer
// may have waited for its list of neighbours, and its answer may have been queued behind data for other
// pilots.
const maxRTT = 150 * time.Millisecond

func (f *fetch) receive(ctx context.Context, d *download, r io.Reader, w *staging.Watchdog) error {
	id := d.from.ID
	asked := time.Now()
	first, err := read[*wire.Have](r)
	if err != nil {
		return err
	}
	defer f.claimed.Delete(id)

	rtt := min(time.Since(asked), maxRTT)
	f.post(ctx, d, func(now mono.Instant) { f.picker.Opened(now, id, rtt, first.Pieces) })

	for {
		frame, err := wire.ReadFrame(r, maxFrame)
		if err != nil {
			return err
		}
		switch m := frame.(type) {
		case *wire.Have:
			f.claimed.Store(id, picker.Bits(m.Pieces))
			f.post(ctx, d, func(now mono.Instant) { f.picker.Has(now, id, m.Pieces) })
		case *wire.Piece:
			if err := f.take(ctx, d, m, r, w); err != nil {
				return err
			}
			f.post(ctx, d, func(now mono.Instant) { f.got(now, id, m.Piece) })
		default:
			return fmt.Errorf("%w: unexpected %T from a peer", wire.ErrInvalid, m)
		}
	}
}

// take reads one piece of the file set from a peer's stream into the store, which verifies it.
func (f *fetch) take(ctx context.Context, d *download, m *wire.Piece, r io.Reader, w *staging.Watchdog) error {
	switch {
	case m.Error != "":
		return fmt.Errorf("request for a piece was %w: %s", errRefused, m.Error)
	case m.Piece >= len(f.pieces):
		return fmt.Errorf("%w: got piece %d, but the set has only %d", wire.ErrInvalid, m.Piece, len(f.pieces))
	case m.Piece == wire.AnyPiece:
		return nil
	}

	p := f.pieces[m.Piece]
	w.Pause() // stop the stream's idle timer, because the time spent waiting for a local buffer is not the peer's fault
	buf, err := f.node.receiving.get(ctx, p.size)
	if err != nil {
		return err
	}
	defer f.node.receiving.put(buf)

	w.Touch()
	if _, err := io.ReadFull(r, *buf); err != nil {
		return err
	}
	d.count.content.Add(p.size)

	rest := *buf
	for _, c := range p.chunks {
		if err := f.Store.Put(f.Job, c.Digest, rest[:c.Size]); err != nil {
			// Stop downloading from all peers, because the error is local and another peer cannot fix it.
			if !errors.Is(err, staging.ErrWrongBytes) {
				f.leave(err)
			}
			return err
		}
		rest = rest[c.Size:]
	}
	return nil
}
