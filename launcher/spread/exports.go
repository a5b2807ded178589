package spread

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging/peers"
)

// Bounds on waiting for a hub.
const (
	hubPatience = 10 * time.Minute // without an answer; a login may wait for the user
	callTimeout = 10 * time.Second
	retryEvery  = 50 * time.Millisecond
)

// A Refusal is a hub's word that it cannot read an input.
type Refusal struct{ Site, Reason string }

func (e *Refusal) Error() string { return fmt.Sprintf("site %s: %s", e.Site, e.Reason) }

// CheckSource says why inputs cannot come from a site.
func CheckSource(list []*sites.Site, name string) error {
	i := slices.IndexFunc(list, func(s *sites.Site) bool { return s.Name == name })
	switch {
	case i < 0:
		return fmt.Errorf("there is no such file, and the run has no site %s; add it with --site", name)
	case list[i].Local():
		return fmt.Errorf("site %s is this machine; write the path alone", name)
	case list[i].NoHub || list[i].Kind.NoShell || list[i].Kind.MakesHosts || list[i].After > 0:
		return fmt.Errorf("a site's hub sends its files, and site %s has none when the run begins; copy them here", name)
	}
	return nil
}

// Exports are the inputs of a job that lie at sites. The zero value is ready, and safe for concurrent use.
type Exports struct {
	mu   sync.Mutex
	list []*export
}

type export struct {
	agent   *agent.Agent
	site    string
	hub     wire.NodeID
	request wire.Export
	last    *wire.Exported // guarded by Exports.mu
}

// Add has the hub of a site export a path, and waits until it has read the files. Failure tells why the site
// will not come up.
func (x *Exports) Add(ctx context.Context, a *agent.Agent, all []*sites.Site, site, src, dst string, failure func() error) error {
	e := &export{agent: a, site: site, request: wire.Export{Src: src, Dst: dst}}
	rand.Read(e.request.Key[:])
	for name, rate := range Bandwidths(all) {
		if e.request.Sites = append(e.request.Sites, wire.SiteRate{Site: name, Rate: rate}); name == site {
			e.request.Rate = rate
		}
	}
	if err := e.request.Validate(); err != nil {
		return &Refusal{site, err.Error()}
	}
	for heard := time.Now(); ; {
		err := e.findHub(ctx)
		if err == nil {
			e.last, err = e.ask(ctx)
		}
		switch {
		case err != nil:
			if failed := failure(); failed != nil || time.Since(heard) > hubPatience {
				return fmt.Errorf("input %s:%s: %w", site, src, cmp.Or(failed, err))
			}
		case e.last.Error != "":
			return &Refusal{site, e.last.Error}
		case e.last.Root.IsZero():
			heard = time.Now()
		default:
			x.mu.Lock()
			defer x.mu.Unlock()
			x.list = append(x.list, e)
			return nil
		}
		select {
		case <-time.After(retryEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (e *export) findHub(ctx context.Context) error {
	var known []wire.Peer
	if err := e.agent.Call(ctx, func(_ time.Duration, n *core.Node) { known = n.Peers() }); err != nil {
		return err
	}
	for _, p := range known {
		if p.Role == wire.RoleHub && p.Site == e.site {
			e.hub = p.ID
			return nil
		}
	}
	return errors.New("the site's hub has not come up")
}

func (e *export) ask(ctx context.Context) (*wire.Exported, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, err := e.agent.OpenStream(ctx, e.hub, wire.StreamExport)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	if err := wire.WriteFrame(s, &e.request); err != nil {
		return nil, err
	}
	m, err := wire.ReadFrame(s, 0)
	answer, ok := m.(*wire.Exported)
	if err == nil && !ok {
		err = fmt.Errorf("%w: %T answers an export", wire.ErrInvalid, m)
	}
	return answer, err
}

// Inputs returns them as a job names them.
func (x *Exports) Inputs() (list []wire.SiteInput) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range x.list {
		list = append(list, wire.SiteInput{Hub: e.hub, Key: e.request.Key, Root: e.last.Root, Times: e.last.Times, Path: e.request.Dst})
	}
	return list
}

// Follow asks the hubs how far they are, until ctx ends.
func (x *Exports) Follow(ctx context.Context) {
	for {
		select {
		case <-time.After(tellEvery):
			x.Update(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// Update asks them once. Of a hub that does not answer soon, the last answer counts.
func (x *Exports) Update(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tellEvery)
	defer cancel()
	x.mu.Lock()
	list := x.list
	x.mu.Unlock()
	for _, e := range list {
		if answer, err := e.ask(ctx); err == nil {
			x.mu.Lock()
			e.last = answer
			x.mu.Unlock()
		}
	}
}

// With adds what the hubs have told to the progress of the files from home.
func (x *Exports) With(p peers.Progress) peers.Progress {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, e := range x.list {
		p.Size, p.Waiting, p.Missing = p.Size+e.last.Size, max(p.Waiting, e.last.Waiting), p.Missing+e.last.Missing
		for _, l := range e.last.Links {
			from := cmp.Or(l.From.Site, e.site)
			if !e.knows(from) || !e.knows(l.To) || e.last.Size == 0 {
				continue
			}
			i := slices.IndexFunc(p.Links, func(o peers.Link) bool { return o.From == from && o.To == l.To })
			if i < 0 {
				i, p.Links = len(p.Links), append(p.Links, peers.Link{From: from, To: l.To})
			}
			p.Links[i].Content += l.From.Content
			p.Links[i].Bytes += l.From.Bytes
		}
	}
	return p
}

func (e *export) knows(site string) bool {
	return slices.ContainsFunc(e.request.Sites, func(s wire.SiteRate) bool { return s.Site == site })
}
