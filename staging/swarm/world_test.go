package swarm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/internal/compress"
)

func TestMain(m *testing.M) {
	// Create the shared zstd coders now, because their channels must not belong to one test's synctest
	// bubble.
	var b bytes.Buffer
	compress.NewWriter(&b).Write(make([]byte, compress.BlockSize))
	io.Copy(io.Discard, compress.NewReader(&b))
	m.Run()
}

const dataSize = 3 << 20

var job = wire.JobID{1}

// A world is a launcher and some pilots, connected by pipes and running on a fake clock.
type world struct {
	*testing.T
	dir      string
	set      *staging.Set
	launcher *node
	nodes    sync.Map // *node by node ID
	large    int64    // value for FetchOptions.Large
	made     byte
	wg       sync.WaitGroup
}

type node struct {
	*Node
	Peer
	life      context.Context
	kill      context.CancelFunc
	dir       string
	store     *staging.Store
	ungranted bool
	plain     atomic.Int64 // bytes of chunks that the node has fetched without the swarm
	// tamper may alter the data that the node writes to a swarm stream. The argument before is the number
	// of bytes already written to that stream.
	tamper func(before int, p []byte) ([]byte, error)
}

// inWorld runs a test with a set that contains a large file under two names, and ten small files.
func inWorld(t *testing.T, test func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, dir: t.TempDir(), large: 1 << 20}
		data := make([]byte, dataSize)
		rand.NewChaCha8([32]byte{}).Read(data)
		w.must(errors.Join(os.WriteFile(filepath.Join(w.dir, "data"), data, 0o600), os.Link(filepath.Join(w.dir, "data"), filepath.Join(w.dir, "same"))))
		for i := range 10 {
			w.must(os.WriteFile(filepath.Join(w.dir, fmt.Sprint("text", i)), bytes.Repeat(fmt.Appendln(nil, "line", i), 7000), 0o600))
		}
		built, err := staging.Build(t.Context(), []staging.Input{{Src: w.dir, Dst: "."}}, staging.BuildOptions{})
		w.must(err)
		w.launcher = w.node("home")
		w.set = built.Set
		w.launcher.SetSites(t.Context(), []wire.SiteRate{{Site: "a"}, {Site: "b"}, {Site: "c"}, {Site: "slow", Rate: 100e3}}, 1e6, "")
		w.launcher.Offer(job, w.set)
		defer t.Cleanup(w.wg.Wait)
		test(w)
	})
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) node(site string) *node {
	w.made++
	n := &node{Node: New(), Peer: Peer{wire.NodeID{w.made}, site}, dir: w.TempDir()}
	n.life, n.kill = context.WithCancel(w.Context())
	var err error
	n.store, err = staging.OpenStore(n.dir, 0)
	w.must(err)
	w.Cleanup(func() { n.store.Close() })
	w.nodes.Store(n.ID, n)
	return n
}

type pipe struct {
	net.Conn
	tamper  func(int, []byte) ([]byte, error)
	written int
}

func (p *pipe) CloseWrite() error { return p.Close() }
func (p *pipe) Far() bool         { return true }

func (p *pipe) Write(b []byte) (n int, err error) {
	if n = len(b); p.tamper != nil {
		b, err = p.tamper(p.written, bytes.Clone(b))
	}
	if p.written += n; err == nil {
		_, err = p.Conn.Write(b)
	}
	return n, err
}

func (w *world) open(from *node, id wire.NodeID) (staging.Stream, error) {
	found, _ := w.nodes.Load(id)
	to := found.(*node)
	if err := to.life.Err(); err != nil {
		return nil, err
	}
	here, there := net.Pipe()
	w.wg.Go(func() {
		to.Serve(to.life, &pipe{Conn: there, tamper: to.tamper}, from.Peer, func(wire.JobID) bool { return !from.ungranted })
	})
	return &pipe{Conn: here}, nil
}

// fetch gets the set as a pilot does.
func (w *world) fetch(n *node) error {
	r := staging.Request{Job: job, Set: w.set.Name(), Holders: []wire.NodeID{w.launcher.ID}}
	opts := staging.FetchOptions{Large: w.large, Size: w.set.Size()}
	r.Open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		here, there := net.Pipe()
		w.wg.Go(func() {
			w.launcher.ServeFetch(w.launcher.life, &pipe{Conn: there}, n.Peer, func(wire.JobID) (staging.Source, error) { return plainSource{w, n}, nil })
		})
		return &pipe{Conn: here}, nil
	}
	opts.Swarm = n.Join(n.life, Config{Job: job, Root: w.set.Root(), Store: n.store, Origin: w.launcher.ID, Site: n.Site, Go: w.wg.Go, Log: slog.New(slog.DiscardHandler),
		Hub:  func(context.Context) wire.NodeID { return wire.NodeID{} },
		Open: func(_ context.Context, to wire.Neighbour) (staging.Stream, error) { return w.open(n, to.ID) }})
	return n.store.FetchWith(n.life, r, opts)
}

// A plainSource counts the chunks that a node fetches without the swarm.
type plainSource struct {
	*world
	to *node
}

func (s plainSource) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	data, err := s.set.Blob(ctx, d, buf)
	if name := s.set.Name(); d != name.Root && d != name.Times {
		s.to.plain.Add(int64(len(data)))
	}
	return data, err
}

// give puts a piece into a node's store.
func (w *world) give(n *node, p piece) {
	for _, c := range p.chunks {
		data, err := w.set.Blob(w.Context(), c.Digest, nil)
		w.must(errors.Join(err, n.store.Put(job, c.Digest, data)))
	}
}

// swarm makes the nodes fetch concurrently, and checks that they get all content from the swarm.
func (w *world) swarm(nodes ...*node) {
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			if err := w.fetch(n); err != nil || n.plain.Load() > 0 {
				w.Errorf("node %d: error %v, %d bytes fetched without the swarm", n.ID[0], err, n.plain.Load())
			}
			for f := range w.set.All() {
				for _, c := range f.Chunks {
					if _, err := n.store.Blob(n.life, c.Digest, nil); err != nil {
						w.Errorf("node %d, %s: %v", n.ID[0], f.Path, err)
						return
					}
				}
			}
		})
	}
	wg.Wait()
	synctest.Wait()
}

// copies returns how many copies of the set have crossed the links for which counts returns true.
func (w *world) copies(counts func(Link) bool) (n float64) {
	p := w.launcher.Progress(job)
	for _, l := range p.Links {
		if counts(l) {
			n += float64(l.Content) / float64(p.Size)
		}
	}
	return n
}

func fromOrigin(l Link) bool { return l.From == "" }
