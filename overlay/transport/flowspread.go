package transport

import (
	"sync"
)

// A spreader sends the frames of a bulk stream over several parallel connections. Each connection takes
// the next frame when it has written the previous one.
type spreader struct {
	f       *flow
	stripes int
	frames  chan *piece
	wg      sync.WaitGroup

	once   sync.Once
	broken chan struct{} // closed when one of the parallel connections has failed
	err    error
}

// A piece is a buffered data frame, or a frame that asks the node that opened the stream for more parallel
// connections.
type piece struct {
	frame
	read int // bytes of data that have been read
	data [spreadPiece]byte
}

func newSpreader(f *flow) *spreader {
	return &spreader{f: f, frames: make(chan *piece), broken: make(chan struct{})}
}

// addStripes starts a writing goroutine for each of the given data connections that does not have one yet.
func (s *spreader) addStripes(lanes []*stripe) {
	for _, lane := range lanes[s.stripes:] {
		limitSendQueue(lane.pipe)
		s.wg.Add(1)
		if !s.f.table.tasks.spawn(func() { defer s.wg.Done(); s.run(lane) }) {
			s.wg.Done()
			s.fail(ErrClosed)
		}
	}
	s.stripes = len(lanes)
}

// run writes queued frames to one of the stream's parallel connections.
func (s *spreader) run(lane *stripe) {
	for {
		select {
		case p, ok := <-s.frames:
			if !ok {
				return
			}
			err := lane.send(p.frame, p.data[:p.size()])
			s.f.table.free(p)
			if err != nil {
				s.fail(err)
				return
			}
		case <-s.f.ctx.Done():
			return
		}
	}
}

// size is how many bytes follow the frame's header.
func (p *piece) size() int {
	if p.kind != frameData {
		return 0
	}
	return p.length
}

func (s *spreader) fail(err error) {
	s.once.Do(func() {
		s.err = err
		close(s.broken)
	})
}

// send queues one frame with the first bytes of p, and returns their number.
func (s *spreader) send(p []byte, offset uint64) (int, error) {
	next := s.f.table.piece()
	n := copy(next.data[:], p)
	next.frame = frame{frameData, n, offset}
	return n, s.enqueue(next)
}

// requestStripes asks the node that opened the stream to open parallel connections, up to a total of want.
func (s *spreader) requestStripes(want int) error {
	next := s.f.table.piece()
	next.frame = frame{frameMore, want, 0}
	return s.enqueue(next)
}

func (s *spreader) enqueue(p *piece) error {
	select {
	case s.frames <- p:
		return nil
	case <-s.broken:
		return s.err
	case <-s.f.ctx.Done():
		return ErrClosed
	}
}

// finish waits until all frames are written.
func (s *spreader) finish() error {
	close(s.frames)
	s.wg.Wait()
	select {
	case <-s.broken:
		return s.err
	default:
		return nil
	}
}
