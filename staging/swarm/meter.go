package swarm

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// meterStep is the maximum number of bytes written at once, so that progress on a slow link is visible. It
// is large enough for a block of package compress.
const meterStep = 65 << 10

// A meter wraps a stream, and passes the number of bytes written and read to the functions in its fields
// wrote and read. The functions may block, and may be nil.
type meter struct {
	staging.Stream
	wrote, read func(n int) error
	far         bool
}

// Far reports whether the stream leads to another site, so that its data should be compressed: see
// [staging.Stream].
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

// A counter counts the traffic over a link, with the same meaning as [wire.Traffic].
type counter struct{ content, bytes atomic.Int64 }

// A limit bounds the rate at which this node sends a job's files to one site.
type limit struct {
	wire.SiteRate
	site, total *throttle.Throttle
}

// counting returns a function that counts the bytes written to a stream, and waits as the bandwidth limit
// requires.
func (l limit) counting(count func() *counter) func(int) error {
	return func(n int) error {
		count().bytes.Add(int64(n))
		return cmp.Or(l.site.Take(n), l.total.Take(n))
	}
}
