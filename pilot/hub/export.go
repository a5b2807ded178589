package hub

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/stamp"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// replyTimeout is how long the hub delays its reply while it reads an input's files. The caller then asks again.
const replyTimeout = 2 * time.Second

const (
	maxCopies  = 4096 // copies of one export that are served at a time; a further one replaces the oldest
	maxReading = 4    // copies whose files are hashed at a time
)

// exports lets a hub serve input files that are stored on its host. It is safe for concurrent use.
//
// Only a launcher can choose a path. The hub reads a file only when a pilot that does not see it asks for a copy, and
// writes nothing. Until the job ends, it answers every node that knows the export's key, which pilots receive with their
// workers.
type exports struct {
	node    *swarm.Node
	site    string
	sites   sync.Once // ensures that the list of the session's sites, which never changes, is set only once
	ctx     context.Context
	cancel  context.CancelFunc
	turns   *semaphore.Weighted
	reading sync.WaitGroup

	mu  sync.Mutex // also guards the copies and the traffic of each export
	all map[wire.JobID]*export
}

// An export is an input of all workers of a job, or the own files of all its tasks.
type export struct {
	wire.Export
	examined chan struct{} // closed when real, stamp and err are valid
	real     string        // Src without symbolic links, when the job began
	stamp    wire.Stamp
	err      error

	copies  []*exportCopy  // oldest first
	earlier swarm.Progress // the traffic of the copies that have been replaced
}

// An exportCopy is the file set of one path.
type exportCopy struct {
	src   string
	nonce uint64
	key   wire.JobID
	stop  context.CancelFunc
	read  chan struct{} // closed when reply is valid
	reply wire.SiteFile
}

// newExports returns an empty set of exports, which node serves from site.
func newExports(ctx context.Context, node *swarm.Node, site string) *exports {
	x := &exports{node: node, site: site, turns: semaphore.NewWeighted(maxReading), all: make(map[wire.JobID]*export)}
	x.ctx, x.cancel = context.WithCancel(ctx)
	return x
}

// close cancels the reading of files and waits for it. Later exports fail.
func (exp *exports) close() {
	exp.mu.Lock()
	exp.cancel()
	exp.mu.Unlock()
	exp.reading.Wait()
}

// serveExport begins an export, unless it has begun already, and reports the progress of its copies.
func (exp *exports) serveExport(ctx context.Context, _ transport.Peer, m *wire.Export) *wire.Exported {
	if m.End {
		exp.forget(m.Key)
		return new(wire.Exported)
	}

	e := exp.begin(m)
	switch {
	case e == nil:
		return nil // the hub is closing
	case !awaitBriefly(ctx, e.examined):
		return new(wire.Exported)
	case e.err != nil:
		return &wire.Exported{Error: wire.Text(e.err.Error())}
	}

	exp.mu.Lock()
	defer exp.mu.Unlock()
	var p swarm.Progress
	p.Add(e.earlier)
	for _, c := range e.copies {
		p.Add(exp.node.Progress(c.key))
	}

	a := &wire.Exported{Ready: true, Stamp: e.stamp, Size: min(p.Size, wire.MaxBytes), Waiting: p.Waiting, Missing: p.Missing}
	for _, l := range p.Links[:min(len(p.Links), wire.MaxSiteLinks)] {
		a.Links = append(a.Links, wire.SiteLink{To: l.To, From: wire.Traffic{Site: l.From, Content: l.Content, Bytes: l.Bytes}})
	}
	return a
}

// awaitBriefly reports whether done is closed within [replyTimeout].
func awaitBriefly(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-time.After(replyTimeout):
	case <-ctx.Done():
	}
	return false
}

func (exp *exports) begin(m *wire.Export) *export {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	if e := exp.all[m.Key]; e != nil || exp.ctx.Err() != nil {
		return e
	}

	exp.sites.Do(func() { exp.node.SetSites(exp.ctx, m.Sites, m.Rate, exp.site) })
	e := &export{Export: *m, examined: make(chan struct{})}
	exp.all[m.Key] = e

	exp.reading.Go(func() {
		defer close(e.examined)
		if e.Src == "" {
			return
		}
		e.stamp, e.err = stamp.Of(exp.ctx, e.Src, e.Whole)
		if e.err == nil {
			e.real, e.err = filepath.EvalSymlinks(e.Src)
		}
	})
	return e
}

func (exp *exports) forget(key wire.JobID) {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	if e := exp.all[key]; e != nil {
		for _, c := range e.copies {
			exp.withdraw(c)
		}
		delete(exp.all, key)
	}
}

// withdraw stops reading and serving a copy. exp.mu must be held.
func (exp *exports) withdraw(c *exportCopy) {
	c.stop()
	exp.node.Withdraw(c.key)
}

// serveSiteFile answers a pilot that is not sure to see an exported file.
func (exp *exports) serveSiteFile(ctx context.Context, _ transport.Peer, m *wire.SiteFileWanted) *wire.SiteFile {
	exp.mu.Lock()
	e := exp.all[m.Key]
	exp.mu.Unlock()
	if e == nil || !e.allows(m) {
		return &wire.SiteFile{Error: "the site's hub does not serve this file"}
	}
	if !awaitBriefly(ctx, e.examined) {
		return new(wire.SiteFile)
	}

	wanted := *m
	if e.Src != "" { // all pilots share one copy, and so can pass it on to each other
		wanted = wire.SiteFileWanted{Copy: m.Copy, Src: e.Src}
	}
	if !m.Copy {
		state, _ := e.examine(ctx, &wanted)
		return &state
	}

	c := exp.copyOf(e, &wanted)
	switch {
	case c == nil:
		return nil // the job has ended
	case !awaitBriefly(ctx, c.read):
		return new(wire.SiteFile)
	case c.reply.Root.IsZero(): // a later request tries again
		exp.mu.Lock()
		e.copies = slices.DeleteFunc(e.copies, func(other *exportCopy) bool { return other == c })
		exp.withdraw(c)
		exp.mu.Unlock()
	}
	return &c.reply
}

// allows reports whether the launcher has listed the file that m asks for.
func (e *export) allows(m *wire.SiteFileWanted) bool {
	if e.Src != "" {
		return m.Src == ""
	}
	proof := wire.ProveSiteFile(e.Secret, m.Src, m.Listed, m.Scope)
	return hmac.Equal(proof[:], m.Proof[:])
}

// examine returns the current stamp of the wanted file, and its path without symbolic links. If the path is empty, the
// state says why the file cannot be used.
func (e *export) examine(ctx context.Context, m *wire.SiteFileWanted) (state wire.SiteFile, real string) {
	var isBelow bool
	now, err := stamp.Of(ctx, m.Src, e.Whole)
	if err == nil {
		real, isBelow, err = stamp.Resolve(m.Src, m.Scope)
	}

	// A directory may get new entries during the run. Outside the scope, only its time shows that it is the listed one.
	isListed := now.Matches(m.Listed) || (isBelow && now.IsDir && m.Listed.IsDir)
	isOwn := e.Src == ""
	switch {
	case errors.Is(err, stamp.ErrEscapes):
		return wire.SiteFile{Escapes: true}, ""
	case isOwn && errors.Is(err, fs.ErrNotExist):
		return wire.SiteFile{Changed: true}, ""
	case err != nil:
		return wire.SiteFile{Error: wire.Text(err.Error())}, ""
	case isOwn && !isListed, !isOwn && real != e.real:
		return wire.SiteFile{Changed: true}, ""
	}
	return wire.SiteFile{Stamp: now}, real
}

// copyOf returns the copy that m asks for, and starts to read it if it is new. It returns nil if the export has ended.
func (exp *exports) copyOf(e *export, m *wire.SiteFileWanted) *exportCopy {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	if exp.all[e.Key] != e || exp.ctx.Err() != nil {
		return nil
	}
	if i := slices.IndexFunc(e.copies, func(c *exportCopy) bool { return c.nonce == m.Nonce && c.src == m.Src }); i >= 0 {
		return e.copies[i]
	}

	if len(e.copies) == maxCopies {
		oldest := exp.node.Progress(e.copies[0].key)
		e.earlier.Add(swarm.Progress{Size: oldest.Size, Links: oldest.Links})
		exp.withdraw(e.copies[0])
		e.copies = slices.Delete(e.copies, 0, 1)
	}

	ctx, stop := context.WithCancel(exp.ctx)
	c := &exportCopy{src: m.Src, nonce: m.Nonce, stop: stop, read: make(chan struct{})}
	rand.Read(c.key[:])
	e.copies = append(e.copies, c)
	exp.reading.Go(func() {
		defer close(c.read)
		c.reply = exp.offer(ctx, e, c.key, m)
	})
	return c
}

// offer hashes the wanted file, and serves it under key.
func (exp *exports) offer(ctx context.Context, e *export, key wire.JobID, m *wire.SiteFileWanted) wire.SiteFile {
	if err := exp.turns.Acquire(ctx, 1); err != nil {
		return wire.SiteFile{Error: wire.Text(err.Error())}
	}
	defer exp.turns.Release(1)

	state, real := e.examine(ctx, m)
	if real == "" {
		return state
	}
	set, err := staging.Build(ctx, []staging.Input{{Src: real, Dst: filepath.Base(m.Src)}}, staging.BuildOptions{})

	// Examine the file again after reading it. The digests of the chunks detect any later change.
	switch state, after := e.examine(ctx, m); {
	case after == "":
		return state
	case after != real:
		return wire.SiteFile{Changed: true}
	}

	exp.mu.Lock()
	defer exp.mu.Unlock()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return wire.SiteFile{Error: wire.Text(err.Error())}
	}
	exp.node.Export(key, set.Set)
	return wire.SiteFile{Key: key, Root: set.Root(), Times: set.Name().Times, Outside: wire.Text(strings.Join(set.Outside, ", "))}
}
