package staging_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// A slowHolder serves a file set in virtual time, over streams that each deliver about 1 MB/s.
type slowHolder struct {
	source staging.Source
	far    bool          // the holder is at another site
	ssh    bool          // the streams are channels of an SSH login
	limit  int           // if not 0, the holder refuses streams after this many
	mute   int           // if not 0, the stream with this number, counted from 1, gets no answers
	link   chan struct{} // if not nil, all streams share 8 kB/s, and take turns by sending to this channel

	mu      sync.Mutex
	streams []*slowStream
	refused int
}

type slowStream struct {
	staging.Stream
	far      bool
	ssh      bool
	link     chan struct{}
	hasLane  bool
	received int
}

// A farStream has the optional methods of a [staging.Stream].
type farStream interface {
	Far() bool
	DirectTCP() bool
	RequestLane()
}

var (
	_ farStream = (*transport.Stream)(nil)
	_ farStream = (*slowStream)(nil)
)

func (s *slowStream) Far() bool       { return s.far }
func (s *slowStream) DirectTCP() bool { return !s.ssh }
func (s *slowStream) RequestLane()    { s.hasLane = true }

func (s *slowStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.received += n
	perByte := time.Microsecond
	if s.link != nil {
		s.link <- struct{}{}
		defer func() { <-s.link }()
		perByte = time.Second / 8000
	}
	<-time.After(time.Duration(n) * perByte)
	return n, err
}

func (h *slowHolder) open(ctx context.Context) (staging.Stream, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.limit > 0 && len(h.streams) == h.limit {
		h.refused++
		return nil, errors.New("too many open streams")
	}

	here, there := staging.NewPipe()
	lookup := func(wire.JobID) (staging.Source, error) { return h.source, nil }
	if len(h.streams)+1 == h.mute {
		go io.Copy(io.Discard, there) // ends when the reader gives up
	} else {
		go staging.Serve(context.WithoutCancel(ctx), there, lookup) // the reader gets any error
	}
	s := &slowStream{Stream: here, far: h.far, ssh: h.ssh, link: h.link}
	h.streams = append(h.streams, s)
	return s, nil
}

// busyStreams returns the number of streams that have requested a lane and carried at least 1 MiB.
func (h *slowHolder) busyStreams() (n int) {
	for _, s := range h.streams {
		if s.hasLane && s.received >= 1<<20 {
			n++
		}
	}
	return n
}

// slowRequest returns a request to download set from holders, of which the first is the nearest.
func slowRequest(set *staging.Built, holders ...*slowHolder) staging.Request {
	r := staging.Request{Job: testJob, Set: set.Name()}
	for i, h := range holders {
		h.source = set
		r.Holders = append(r.Holders, wire.NodeID{byte(i)})
	}
	r.Open = func(ctx context.Context, id wire.NodeID) (staging.Stream, error) { return holders[id[0]].open(ctx) }
	return r
}

func buildRandom(t *testing.T, size int) *staging.Built {
	return build(t, staging.Input{Src: write(t, t.TempDir()+"/data", random(size), 0o644)})
}

// A large download from another site divides its data among 16 streams, whichever way it is requested.
func TestFarDownloadUsesManyStreams(t *testing.T) {
	set := buildRandom(t, 32<<20)
	for name, fetch := range map[string]func(*testing.T, staging.Request) error{
		"inputs": func(t *testing.T, r staging.Request) error {
			return openStore(t, 0).Fetch(t.Context(), r)
		},
		"results": func(t *testing.T, r staging.Request) error {
			_, err := staging.NewResults(openRoot(t, t.TempDir())).Fetch(t.Context(), staging.ResultRequest{Request: r}, 0, 1)
			return err
		},
		// Checkpoints are requested like this. No manifest is downloaded first, so the route is not known yet.
		"chunks from one holder": func(t *testing.T, r staging.Request) error {
			r.Streams = 1
			blobs, err := staging.OpenBlobs(r)
			if err != nil {
				return err
			}
			defer blobs.Close()
			var chunks []wire.Chunk
			for f := range set.All() {
				chunks = append(chunks, f.Chunks...)
			}
			return blobs.Chunks(t.Context(), chunks, func(wire.Digest, []byte) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				holder := &slowHolder{far: true}
				if err := fetch(t, slowRequest(set, holder)); err != nil {
					t.Fatal(err)
				}
				opened := len(holder.streams)
				busy := holder.busyStreams()
				if opened != 16 || busy != 16 {
					t.Errorf("opened %d streams, of which %d had a lane and carried at least 1 MiB; want 16 and 16", opened, busy)
				}
			})
		})
	}
}

// No streams are added for a small download, through an SSH login, or if the nearest holder is at the same site.
func TestOtherDownloadsUseFewStreams(t *testing.T) {
	small := buildRandom(t, 1<<20)
	large := buildRandom(t, 32<<20)
	for _, test := range []struct {
		name    string
		set     *staging.Built
		holders []*slowHolder
		want    int // streams to each holder
	}{
		{"small and far", small, []*slowHolder{{far: true}}, 1},
		{"large and near", large, []*slowHolder{{}}, 2},
		{"large through SSH", large, []*slowHolder{{far: true, ssh: true}}, 2},
		{"near before far", large, []*slowHolder{{}, {far: true}}, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := openStore(t, 0).Fetch(t.Context(), slowRequest(test.set, test.holders...)); err != nil {
					t.Fatal(err)
				}
				for i, h := range test.holders {
					if len(h.streams) != test.want {
						t.Errorf("opened %d streams to holder %d, want %d", len(h.streams), i, test.want)
					}
				}
			})
		})
	}
}

// Many downloads at once, such as the results of a sweep, share a limit of 64 added streams.
func TestFarDownloadsShareAddedStreams(t *testing.T) {
	set := buildRandom(t, 20<<20)
	var chunks []wire.Chunk
	for f := range set.All() {
		chunks = append(chunks, f.Chunks...)
	}

	synctest.Test(t, func(t *testing.T) {
		const downloads = 8
		holder := &slowHolder{far: true}
		request := slowRequest(set, holder)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for range downloads {
			blobs, err := staging.OpenBlobs(request)
			if err != nil {
				t.Fatal(err)
			}
			running.Go(func() {
				defer blobs.Close()
				_ = blobs.Chunks(ctx, chunks, func(wire.Digest, []byte) error { return nil }) // cancelled below
			})
		}

		synctest.Wait()
		holder.mu.Lock()
		opened := len(holder.streams)
		holder.mu.Unlock()
		cancel()
		running.Wait()
		if want := 2*downloads + 64; opened != want {
			t.Errorf("opened %d streams, want %d", opened, want)
		}
	})
}

// If the added streams fail, the download finishes on the others, and does not keep reopening them.
func TestFarDownloadGivesUpStreams(t *testing.T) {
	set := buildRandom(t, 32<<20)
	synctest.Test(t, func(t *testing.T) {
		holder := &slowHolder{far: true, limit: 3}
		if err := openStore(t, 0).Fetch(t.Context(), slowRequest(set, holder)); err != nil {
			t.Fatal(err)
		}
		if holder.refused != 13 {
			t.Errorf("%d streams were refused, want 13: each added stream is tried once", holder.refused)
		}
	})
}

// The last stream of a download is reopened if it fails, because no other is left to request its chunks.
func TestLastStreamIsReopened(t *testing.T) {
	const size = 8 << 20
	set := buildRandom(t, size)
	var chunks []wire.Chunk
	for f := range set.All() {
		chunks = append(chunks, f.Chunks...)
	}

	for name, holder := range map[string]*slowHolder{
		"the only stream":                {mute: 1},
		"after the others have finished": {mute: 2, far: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := slowRequest(set, holder)
				r.Streams = 1
				blobs, err := staging.OpenBlobs(r)
				if err != nil {
					t.Fatal(err)
				}
				defer blobs.Close()

				var received atomic.Int64
				err = blobs.Chunks(t.Context(), chunks, func(_ wire.Digest, data []byte) error {
					received.Add(int64(len(data)))
					return nil
				})
				if got := received.Load(); err != nil || got != size {
					t.Errorf("received %d bytes and the error %v, want %d bytes", got, err, size)
				}
			})
		})
	}
}

// A link may be fast enough for one stream, but so slow that 16 streams all seem to have stalled.
func TestFarDownloadOverSlowLink(t *testing.T) {
	set := buildRandom(t, 20<<20)
	synctest.Test(t, func(t *testing.T) {
		r := slowRequest(set, &slowHolder{far: true, link: make(chan struct{}, 1)})
		r.Streams = 1
		r.Stall = 10 * time.Second
		r.Timeout = r.Stall
		if err := openStore(t, 0).Fetch(t.Context(), r); err != nil {
			t.Error(err)
		}
	})
}
