package executor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// A siteInput is an input that is stored at a site and served by that site's hub. Its files are stored as
// if they belonged to a separate job, whose ID is the input's Key.
type siteInput struct {
	wire.SiteInput
	start func()        // starts the fetch, unless it has been started
	done  chan struct{} // closed when dir and err are set
	dir   string        // directory with the single copy that all workers read
	err   error
}

// isImage reports whether the input is the job's image.
func (in *siteInput) isImage() bool { return strings.HasPrefix(in.Path, wire.ImageInputDir+"/") }

func (in *siteInput) failed() bool {
	select {
	case <-in.done:
		return in.err != nil
	default:
		return false
	}
}

// fetchSiteInputs returns the inputs of a worker's job that come from a site instead of the launcher. It
// starts to fetch those that are neither present nor already being fetched.
func (x *Executor) fetchSiteInputs(ctx context.Context, s core.Start) (list []*siteInput) {
	old := x.siteInputs[s.Key.Job]
	for _, want := range s.Program.SiteInputs {
		if i := slices.IndexFunc(old, func(in *siteInput) bool { return in.SiteInput == want && !in.failed() }); i >= 0 {
			list = append(list, old[i])
			continue
		}

		in := &siteInput{SiteInput: want, done: make(chan struct{})}
		list = append(list, in)
		open := func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) { return x.Agent.OpenExport(ctx, want) }
		in.start = sync.OnceFunc(func() {
			fetch := x.files.expectOver(ctx, core.Fetch{Job: in.Key, Root: in.Root, Times: in.Times, From: []wire.NodeID{in.Hub}, Swarm: s.Program.Swarm}, open)
			x.Agent.Go(func() {
				defer close(in.done)
				share := x.files.store.ConfinedReadOnlyTree
				if in.Site == x.Site {
					share = x.files.store.ReadOnlyTree
				}
				if in.err = fetch(); in.err == nil {
					in.dir, in.err = share(ctx, in.Key, staging.Name{Root: in.Root, Times: in.Times}, []string{in.Path})
				}
			})
		})
		if !in.isImage() { // an image is fetched only if this host has not unpacked it
			in.start()
		}
	}

	if list != nil {
		x.siteInputs[s.Key.Job] = list
	}
	return list
}

func (x *Executor) dropSiteInputs(job wire.JobID) {
	for _, in := range x.siteInputs[job] {
		if remove := x.files.drop(in.Key); remove != nil {
			x.running.Go(func() { <-in.done; remove() })
		}
	}
	delete(x.siteInputs, job)
}

// linkSiteInputs waits for the job's inputs that come from a site instead of the launcher, and links to
// them from the worker's directory.
func linkSiteInputs(ctx context.Context, l *launch) (func(), error) {
	for _, in := range l.attempt.siteInputs {
		if in.isImage() {
			continue
		}
		if err := in.link(ctx, l.dir.Root(), l.inputs.addLink); err != nil {
			return nil, fmt.Errorf("input %s: %w", in.Path, err)
		}
		l.expose(in.dir, readOnly)
	}
	return nil, nil
}

// link waits until the input is on this host, and links to it from root with create.
func (in *siteInput) link(ctx context.Context, root *os.Root, create func(*os.Root, wire.Link) error) error {
	in.start()
	select {
	case <-in.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if in.err != nil {
		return in.err
	}
	name := filepath.FromSlash(in.Path)
	return create(root, wire.Link{Path: name, Target: filepath.Join(in.dir, name)})
}
