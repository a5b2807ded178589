package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// A Refusal is the error that a hub reports when it cannot read an input.
type Refusal struct{ Site, Reason string }

func (r *Refusal) Error() string {
	return gat.SiteErrorf(r.Site, "%s", r.Reason).Error()
}

// Exports are the inputs of a job that are stored at sites. The zero value is ready to use, and is safe
// for concurrent use.
type Exports struct {
	mu        sync.Mutex
	list      []*export
	stop      context.CancelFunc // stops the goroutine that polls the hubs
	following sync.WaitGroup
}

// An Export names the files at a site that the workers of a job may get.
type Export struct {
	Site string

	// Src is the path of an input of all workers, and Dst its path in their directories. If both are empty, the
	// files are the tasks' own, whose proofs were made with Secret.
	Src, Dst string
	Secret   wire.Secret
	Whole    bool // see [wire.Export]
}

type export struct {
	agent   *agent.Agent
	site    string
	dst     string
	hub     wire.NodeID
	request wire.Export
	stamp   wire.Stamp
	last    *wire.Exported // the hub's latest reply; guarded by Exports.mu
}

// Add asks the hub of a site to serve files, and waits until it is ready. The hub reads no content until a pilot asks for
// it. The error is a [*Refusal] if the request is invalid or the hub cannot open the input.
func (exp *Exports) Add(ctx context.Context, h Hubs, want Export) (err error) {
	site := want.Site
	request := wire.Export{Src: want.Src, Secret: want.Secret, Whole: want.Whole, Sites: bandwidths(h.sites)}
	e := &export{agent: h.agent, site: site, dst: want.Dst, request: request}
	rand.Read(e.request.Key[:])
	for _, s := range e.request.Sites {
		if s.Site == site {
			e.request.Rate = s.Rate
		}
	}
	if err := e.request.Validate(); err != nil {
		return &Refusal{site, err.Error()}
	}

	defer func() {
		if err != nil && !e.hub.IsZero() {
			e.end(ctx)
		}
	}()

	for lastReply := time.Now(); ; {
		if e.hub, err = h.Await(ctx, site); err == nil {
			e.last, err = e.ask(ctx)
		}
		switch {
		case err != nil:
			if failed := h.failure(site); failed != nil || time.Since(lastReply) > hubTimeout {
				return fmt.Errorf("use the files at a site: %w", cmp.Or(failed, gat.AtSite(site, err)))
			}
		case e.last.Error != "":
			return &Refusal{site, e.last.Error}
		case !e.last.Ready:
			lastReply = time.Now()
		default:
			e.stamp = e.last.Stamp
			exp.add(ctx, e)
			return nil
		}

		if !backoff.Sleep(ctx, retryEvery) {
			return ctx.Err()
		}
	}
}

func (exp *Exports) add(ctx context.Context, e *export) {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	exp.list = append(exp.list, e)
	if exp.stop == nil {
		ctx, exp.stop = context.WithCancel(context.WithoutCancel(ctx))
		exp.following.Go(func() { exp.follow(ctx) })
	}
}

func (e *export) ask(ctx context.Context) (*wire.Exported, error) {
	ctx, cancel := timing.WithTimeout(ctx, callTimeout)
	defer cancel()
	return transport.Call[wire.Exported](ctx, e.agent, e.hub, wire.StreamExport, &e.request)
}

// end asks the hub to stop exporting the input.
func (e *export) end(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	e.request.End = true
	e.ask(ctx) //nolint:errcheck // the export also ends when the hub exits
}

// End fetches the final transfer statistics from the hubs, and asks them to stop exporting the inputs. A
// second call does nothing.
func (exp *Exports) End(ctx context.Context) {
	exp.mu.Lock()
	list := exp.list
	stop := exp.stop
	exp.stop = nil
	exp.mu.Unlock()
	if stop == nil {
		return
	}
	stop()
	exp.following.Wait()
	exp.update(ctx)
	for _, e := range list {
		e.end(ctx)
	}
}

// Inputs returns the exported inputs in the form that a job's specification uses.
func (exp *Exports) Inputs() (list []wire.SiteInput) {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	for _, e := range exp.list {
		list = append(list, wire.SiteInput{Hub: e.hub, Key: e.request.Key, Path: e.dst, Site: e.site, Src: e.request.Src, Stamp: e.stamp})
	}
	return list
}

// follow polls the hubs for their transfer progress until ctx is done.
func (exp *Exports) follow(ctx context.Context) {
	for backoff.Sleep(ctx, reportInterval) {
		exp.update(ctx)
	}
}

// update polls each hub once. If a hub does not answer in time, its previous answer is kept.
func (exp *Exports) update(ctx context.Context) {
	ctx, cancel := timing.WithTimeout(ctx, reportInterval)
	defer cancel()
	exp.mu.Lock()
	list := exp.list
	exp.mu.Unlock()
	for _, e := range list {
		if answer, err := e.ask(ctx); err == nil {
			exp.mu.Lock()
			e.last = answer
			exp.mu.Unlock()
		}
	}
}

// With returns p, the progress of the inputs sent by the launcher, with the progress reported by the hubs
// added.
func (exp *Exports) With(p swarm.Progress) swarm.Progress {
	exp.mu.Lock()
	defer exp.mu.Unlock()
	for _, e := range exp.list {
		served := swarm.Progress{Size: e.last.Size, Waiting: e.last.Waiting, Missing: e.last.Missing}
		for _, l := range e.last.Links {
			from := cmp.Or(l.From.Site, e.site)
			if e.knows(from) && e.knows(l.To) && served.Size > 0 {
				served.Links = append(served.Links, swarm.Link{From: from, To: l.To, Content: l.From.Content, Bytes: l.From.Bytes})
			}
		}
		p.Add(served)
	}
	return p
}

func (e *export) knows(site string) bool {
	return slices.ContainsFunc(e.request.Sites, func(s wire.SiteRate) bool { return s.Site == site })
}
