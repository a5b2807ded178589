package hub

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// This file makes a hub the origin of inputs that lie on its host.
//
// Only a launcher can name a path. The hub reads the files where they are, writes nothing, and serves them
// until the job ends, to whoever knows the key that the launcher has put into the job's grants.

// answerWithin is how long an answer waits for the files to be read.
const answerWithin = 2 * time.Second

// Exports are those of one hub. They are safe for concurrent use.
type Exports struct {
	node    *swarm.Node
	site    string
	sites   sync.Once // of a session do not change
	life    context.Context
	end     context.CancelFunc
	reading sync.WaitGroup

	mu  sync.Mutex
	all map[wire.JobID]*export
}

type export struct {
	stop context.CancelFunc
	read chan struct{} // closed when the rest is set
	set  *staging.Built
	err  error
}

// NewExports returns exports that a node at a site serves.
func NewExports(ctx context.Context, node *swarm.Node, site string) *Exports {
	x := &Exports{node: node, site: site, all: make(map[wire.JobID]*export)}
	x.life, x.end = context.WithCancel(ctx)
	return x
}

// Close ends the reading of files. No call of Answer may be under way.
func (x *Exports) Close() {
	x.end()
	x.reading.Wait()
}

// Answer begins an export if it is new, and says how far it is.
func (x *Exports) Answer(ctx context.Context, m *wire.Export) *wire.Exported {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if m.End {
		x.forget(m.Key)
		return new(wire.Exported)
	}
	e := x.begin(m)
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

func (x *Exports) begin(m *wire.Export) *export {
	x.mu.Lock()
	defer x.mu.Unlock()
	if e := x.all[m.Key]; e != nil {
		return e
	}
	x.sites.Do(func() { x.node.SetSites(x.life, m.Sites, m.Rate, x.site) })
	ctx, stop := context.WithCancel(x.life)
	e := &export{stop: stop, read: make(chan struct{})}
	x.all[m.Key] = e
	x.reading.Go(func() {
		defer close(e.read)
		if e.set, e.err = staging.Build(ctx, []staging.Input{{Src: m.Src, Dst: m.Dst}}, staging.BuildOptions{}); e.err == nil {
			x.node.Export(m.Key, e.set.Set)
		}
	})
	return e
}

func (x *Exports) forget(key wire.JobID) {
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
