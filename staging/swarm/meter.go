package swarm

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// meterStep is how many bytes are written at once at most, so that a slow link is seen to move. A block of
// package compress fits.
const meterStep = 65 << 10

// A meter tells of the bytes that cross a stream. Its functions may wait, and may be nil.
type meter struct {
	staging.Stream
	wrote, read func(n int) error
	far         bool
}

// Far is as in [staging.Stream].
func (m *meter) Far() bool { return m.far }

func (m *meter) Read(p []byte) (int, error) {
	n, err := m.Stream.Read(p)
	if n > 0 && m.read != nil {
		err = cmp.Or(err, m.read(n))
	}
	return n, err
}

func (m *meter) Write(p []byte) (done int, err error) {
	for part := range slices.Chunk(p, meterStep) {
		n, err := m.Stream.Write(part)
		done += n
		if n > 0 && m.wrote != nil {
			err = cmp.Or(err, m.wrote(n))
		}
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// A counter counts what crosses a link, as a [wire.Traffic] does.
type counter struct{ content, bytes atomic.Int64 }

// A limit bounds what home sends to a site.
type limit struct {
	wire.SiteRate
	site, home *throttle.Throttle
}

// counting returns the function for a meter that keeps to the limit and counts.
func (l limit) counting(count func() *counter) func(int) error {
	return func(n int) error {
		count().bytes.Add(int64(n))
		return cmp.Or(l.site.Take(n), l.home.Take(n))
	}
}
