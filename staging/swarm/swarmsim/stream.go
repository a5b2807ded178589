package swarmsim

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// openTrips is how many round trips it takes to open a stream.
const openTrips = 3

// A stream is a simulated connection that carries pieces of the file from one node (source) to another
// (client).
type stream struct {
	source, client *node
	delay          int  // one-way delay, in simulated time steps
	unannounced    bool // the sending node has new pieces of the file that it has not announced to the receiver
	busy, closed   bool
	asks           []wire.PieceWanted // download requests that have reached the sending node and wait for an answer
	piece          int                // index of the piece of the file that is being sent; valid only while the field busy is true
	flow
}

type message struct {
	stream *stream
	kind   wire.Kind
	among  wire.Quarters
	piece  int
	have   picker.Bits
}

func (w *world) open(source, client *node) {
	s := &stream{source: source, client: client, delay: nearSteps, flow: flow{path: []*link{&source.up, &client.down}}}
	far := source.site != client.site
	if far {
		s.delay = farSteps
		s.path = append(s.path, &source.site.up, &client.site.down)
	}
	client.sources = append(client.sources, s)
	w.after(openTrips*2*s.delay, func() {
		isolated := (source.site.isolated || client.site.isolated) && far && source != w.origin
		if s.closed || source.dead || isolated {
			w.fail(s)
			return
		}
		source.clients = append(source.clients, s)
		client.picker.Opened(w.now(), source.id, 2*time.Duration(s.delay)*stepTime, source.have)
		w.apply(client)
	})
}

func (w *world) fail(s *stream) {
	if !s.closed {
		s.client.picker.Failed(w.now(), s.source.id)
		w.apply(s.client)
	}
}

func (s *stream) close() {
	is := func(x *stream) bool { return x == s }
	s.closed = true
	s.client.sources = slices.DeleteFunc(s.client.sources, is)
	s.source.clients = slices.DeleteFunc(s.source.clients, is)
}

func (n *node) closeSources() {
	for len(n.sources) > 0 {
		n.sources[0].close()
	}
}

func (n *node) streamFrom(source *node) *stream {
	for _, s := range n.sources {
		if s.source == source {
			return s
		}
	}
	return nil
}

func (w *world) post(m message) {
	box := &w.inFlight[(w.step+m.stream.delay)%len(w.inFlight)]
	*box = append(*box, m)
}

func (w *world) deliver(m message) {
	s := m.stream
	switch {
	case s.closed:
		return
	case m.kind == wire.KindPieceWanted:
		s.asks = append(s.asks, wire.PieceWanted{Piece: m.piece, Among: m.among})
		w.serve(s)
		return
	case m.kind == wire.KindHave:
		s.client.picker.Has(w.now(), s.source.id, m.have)
	case s.source.corrupt:
		s.client.picker.Ban(w.now(), s.source.id)
	default:
		w.got(s.client, s.source, m.piece)
	}
	w.apply(s.client)
}

// serve lets the sending node of a stream announce which pieces of the file it has, and answer the next
// request. It does nothing while the previous answer is still being sent.
func (w *world) serve(s *stream) {
	if s.busy || s.source.dead {
		return
	}
	if s.unannounced {
		s.unannounced = false
		w.post(message{stream: s, kind: wire.KindHave, have: s.source.have})
	}

	for len(s.asks) > 0 && !s.busy && !s.source.stalls {
		s.piece = s.asks[0].Piece
		if s.source == w.origin {
			s.piece = w.seeder.Answer(s.asks[0])
		}
		s.asks = slices.Delete(s.asks, 0, 1)
		if s.piece == wire.AnyPiece {
			w.post(message{stream: s, kind: wire.KindPiece, piece: s.piece})
			continue
		}

		chunk := wire.ChunkSize(w.Size)
		s.busy = true
		s.left = float64(min(chunk, w.Size-int64(s.piece)*chunk))
		w.sending = append(w.sending, s)
	}
}

// transmit advances all transfers in progress by one time step.
func (w *world) transmit() {
	sending := slices.DeleteFunc(w.sending, func(s *stream) bool { return s.closed || s.source.dead })
	w.flows = w.flows[:0]
	for _, s := range sending {
		w.flows = append(w.flows, &s.flow)
	}
	advanceFlows(w.step, w.flows)
	w.sending = sending[:0] // safe to reuse: each stream is appended at most once
	for _, s := range sending {
		if s.left > 0 {
			w.sending = append(w.sending, s)
			continue
		}
		s.busy = false
		w.post(message{stream: s, kind: wire.KindPiece, piece: s.piece})
		w.serve(s)
	}
}
