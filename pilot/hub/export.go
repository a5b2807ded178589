package hub

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// replyTimeout is how long the hub delays its reply to the launcher while it reads an input's files. The
// launcher then asks again.
const replyTimeout = 2 * time.Second

// exports lets a hub serve input files that are stored on its host. It is safe for concurrent use.
//
// Only a launcher can name a path. The hub reads the files in place and writes nothing. Until the job
// ends, it serves them to every node that knows the input's key, which pilots receive with their workers.
type exports struct {
	node    *swarm.Node
	site    string
	sites   sync.Once // ensures that the list of the session's sites, which never changes, is set only once
	ctx     context.Context
	cancel  context.CancelFunc
	reading sync.WaitGroup

	mu  sync.Mutex
	all map[wire.JobID]*export
}

type export struct {
	stop context.CancelFunc
	read chan struct{} // closed when set and err are valid
	set  *staging.Built
	err  error
}

// newExports returns an empty set of exports, which node serves from site.
func newExports(ctx context.Context, node *swarm.Node, site string) *exports {
	x := &exports{node: node, site: site, all: make(map[wire.JobID]*export)}
	x.ctx, x.cancel = context.WithCancel(ctx)
	return x
}

// close cancels the reading of files and waits for it. Later exports fail.
func (x *exports) close() {
	x.mu.Lock()
	x.cancel()
	x.mu.Unlock()
	x.reading.Wait()
}

// serveExport starts to serve an input from the hub's host, unless it is already served, and reports the
// progress of its distribution.
func (x *exports) serveExport(ctx context.Context, _ transport.Peer, m *wire.Export) *wire.Exported {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()

	if m.End {
		x.forget(m.Key)
		return new(wire.Exported)
	}

	e, err := x.begin(m)
	if err != nil {
		return nil // the hub is closing
	}

	select {
	case <-e.read:
	case <-ctx.Done():
		return new(wire.Exported)
	}
	if e.err != nil {
		return &wire.Exported{Error: wire.Text(e.err.Error())}
	}

	p := x.node.Progress(m.Key)
	a := &wire.Exported{Root: e.set.Root(), Times: e.set.Name().Times, Size: p.Size, Waiting: p.Waiting, Missing: p.Missing}
	a.Outside = wire.Text(strings.Join(e.set.Outside, ", "))
	for _, l := range p.Links[:min(len(p.Links), wire.MaxSiteLinks)] {
		a.Links = append(a.Links, wire.SiteLink{To: l.To, From: wire.Traffic{Site: l.From, Content: l.Content, Bytes: l.Bytes}})
	}
	return a
}

func (x *exports) begin(m *wire.Export) (*export, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if e := x.all[m.Key]; e != nil {
		return e, nil
	}
	if err := x.ctx.Err(); err != nil {
		return nil, err
	}

	x.sites.Do(func() { x.node.SetSites(x.ctx, m.Sites, m.Rate, x.site) })
	ctx, stop := context.WithCancel(x.ctx)
	e := &export{stop: stop, read: make(chan struct{})}
	x.all[m.Key] = e

	x.reading.Go(func() {
		defer close(e.read)
		if e.set, e.err = staging.Build(ctx, []staging.Input{{Src: m.Src, Dst: m.Dst}}, staging.BuildOptions{}); e.err == nil {
			x.node.Export(m.Key, e.set.Set)
		}
	})
	return e, nil
}

func (x *exports) forget(key wire.JobID) {
	x.mu.Lock()
	e := x.all[key]
	delete(x.all, key)
	x.mu.Unlock()
	if e != nil {
		e.stop()
		<-e.read
		x.node.Withdraw(key)
	}
}
