package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/internal/stamp"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	// maxComparisons is how often a directory that keeps changing is compared with the hub's.
	maxComparisons = 3
	// hubSilence is how long the hub of an input may fail to answer.
	hubSilence = 2 * time.Minute
	// routeWait is how long a pilot tries to reach that hub directly, before a copy goes through the launcher.
	routeWait = 10 * time.Second
)

// A siteInput makes a file or directory that is stored at a site available on this host. If the host sees the same file,
// it is used in place. Otherwise it is copied from the site's hub, and stored as if it belonged to a separate job.
type siteInput struct {
	wire.SiteInput
	x       *Executor
	request wire.SiteFileWanted
	route   *hubRoute // shared by the tasks' files from one hub
	swarm   int64     // see [wire.Program.Swarm]

	ctx    context.Context
	cancel context.CancelFunc
	once   sync.Once
	done   chan struct{} // closed when the following fields are set

	file    string       // the path on this host
	copyKey wire.JobID   // the job that the copy belongs to; zero if there is no copy
	outside string       // see [wire.SiteFile]
	marker  *purgeMarker // nil if there is no copy
	ownDir  string       // see [staging.ReadOnlyRequest]
	err     error

	protection bindTrial
}

// newSiteInput returns an input that does nothing until it is started. The caller must drop it.
func newSiteInput(ctx context.Context, x *Executor, want wire.SiteInput) *siteInput {
	in := &siteInput{SiteInput: want, x: x, request: wire.SiteFileWanted{Key: want.Key}, done: make(chan struct{})}
	in.route = new(hubRoute)
	in.ctx, in.cancel = context.WithCancel(ctx)
	return in
}

// String returns the input in the form SITE:/PATH.
func (in *siteInput) String() string { return in.Site + ":" + in.Src }

// isImage reports whether the input is the job's image.
func (in *siteInput) isImage() bool { return strings.HasPrefix(in.Path, wire.ImageInputDir+"/") }

// isInPlace reports whether the finished input is the original.
func (in *siteInput) isInPlace() bool { return in.copyKey == wire.JobID{} }

// failed reports whether the input could not be obtained, or is known to be purged.
func (in *siteInput) failed() bool {
	select {
	case <-in.done:
		return in.err != nil || (in.marker != nil && in.marker.wasGone.Load())
	default:
		return false
	}
}

// start begins to make the input available, unless that has begun.
func (in *siteInput) start() {
	in.once.Do(func() {
		in.x.Agent.Go(func() {
			defer close(in.done)
			in.file, in.err = in.obtain()
		})
	})
}

// await waits until the input is on this host.
func (in *siteInput) await(ctx context.Context) error {
	in.start()
	select {
	case <-in.done:
		return in.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// link waits until the input is on this host, and links to it from root with create.
func (in *siteInput) link(ctx context.Context, root *os.Root, create func(*os.Root, wire.Link) error) error {
	if err := in.await(ctx); err != nil {
		return err
	}
	return create(root, wire.Link{Path: filepath.FromSlash(in.Path), Target: in.file})
}

// drop stops the work on the input, and removes its copy.
func (in *siteInput) drop() {
	in.cancel()
	in.once.Do(func() { close(in.done) })
	<-in.done
	if in.isInPlace() {
		return
	}
	if in.ownDir != "" {
		_ = disk.Remove(in.ownDir) // a leftover is removed with the session's directory
	}
	if remove := in.x.files.drop(in.copyKey); remove != nil {
		remove()
	}
}

func (in *siteInput) obtain() (file string, err error) {
	// The launcher has chosen the path, so it must mean nothing on a host whose owner keeps jobs from the host's files.
	mayUseHost := !wire.IsGuest(in.x.Site) && in.x.Policy.Denied&isolation.HostPaths == 0
	if mayUseHost && filepath.IsAbs(in.Src) {
		same, err := in.isHere()
		if err != nil {
			return "", err
		}
		if same {
			file, _, err = stamp.Resolve(in.Src, in.request.Scope)
			return file, err
		}
	}

	file, err = in.fetch()
	if _, refused := errors.AsType[refusal](err); err != nil && !refused {
		err = hint.Errorf(fmt.Errorf("this host does not see the file, and cannot get a copy: %w", err),
			"use only hosts that mount it, or make room for a copy with --set %s.scratch=DIR", in.x.Site)
	}
	return file, err
}

// isHere reports whether this host has the same file as the hub at the input's path. It asks the hub only if the file
// differs from the one that the job began with.
func (in *siteInput) isHere() (bool, error) {
	known := in.Stamp
	ours, err := stamp.Of(in.ctx, in.Src, in.isImage())
	if err != nil {
		return false, nil //nolint:nilerr // this host cannot read the file
	}
	looksSame := ours.Digest == known.Digest || ours.IsFile(known)
	if looksSame && in.trustsOwners(ours, known) {
		return true, nil
	}

	for range maxComparisons {
		reply, err := in.ask(in.request)
		if err != nil {
			return false, err
		}
		theirs := reply.Stamp
		ours, err = stamp.Of(in.ctx, in.Src, in.isImage())
		isUsable := err == nil && in.trustsOwners(ours, theirs)
		if !isUsable || ours.Digest == theirs.Digest {
			return isUsable, nil
		}
		if theirs == known {
			break
		}

		// Two hosts never see the same entries while a program writes to them. The time of the directory then decides.
		isChanging := !known.Digest.IsZero() && theirs.IsDir && ours.IsDir
		if isChanging && ours.ModTime == theirs.ModTime && known != in.Stamp {
			return true, nil
		}
		known = theirs
	}
	return false, nil
}

// trustsOwners reports whether the files on this host belong to the user, to root, or to the owners of the originals.
// A user ID has no meaning at another site.
func (in *siteInput) trustsOwners(ours, original wire.Stamp) bool {
	return ours.Owners.IsZero() || (in.Site == in.x.Site && ours.Owners == original.Owners)
}

// fetch copies the input from the hub, and returns the path of the copy.
func (in *siteInput) fetch() (string, error) {
	x := in.x
	request := in.request
	request.Copy = true
	reply, err := in.ask(request)
	if err != nil {
		return "", err
	}
	if reply.Key == (wire.JobID{}) || x.files.holders(reply.Key) != nil { // dropping the copy would remove other files
		return "", errors.New("the site's hub has sent an invalid key")
	}
	in.copyKey = reply.Key

	open := func(ctx context.Context, hub wire.NodeID) (staging.Stream, error) {
		return in.route.open(ctx, x.Agent, hub, &reply)
	}
	fetch := core.Fetch{Job: reply.Key, Root: reply.Root, Times: reply.Times, From: []wire.NodeID{in.Hub}, Swarm: in.swarm}
	if err := x.files.expectOver(in.ctx, fetch, open)(); err != nil {
		return "", err
	}

	name := path.Base(in.Src)
	wanted := staging.ReadOnlyRequest{
		Job:       reply.Key,
		Set:       staging.Name{Root: reply.Root, Times: reply.Times},
		Paths:     []string{name},
		Confined:  in.Site != x.Site,
		RenewedAt: x.files.purges.renewedAt(),
	}
	if wanted.Confined {
		in.outside = reply.Outside
	}
	if wanted.RenewedAt != 0 {
		in.ownDir = x.files.newDir()
		wanted.OwnDir = in.ownDir
	}

	dir, err := x.files.store.ReadOnlyTree(in.ctx, wanted)
	if err != nil {
		return "", err
	}
	in.marker = &purgeMarker{path: filepath.Join(dir, staging.TreeMarker), isRenewed: wanted.RenewedAt != 0}
	return filepath.Join(dir, name), nil
}

// ask repeats a request until the hub has the answer. The error is a [refusal] if the file has changed.
func (in *siteInput) ask(request wire.SiteFileWanted) (wire.SiteFile, error) {
	for lastReply := time.Now(); ; {
		reply, err := in.x.Agent.AskSiteFile(in.ctx, in.Hub, &request)
		switch {
		case err != nil:
			if time.Since(lastReply) > hubSilence || !backoff.Sleep(in.ctx, 250*time.Millisecond) {
				return wire.SiteFile{}, fmt.Errorf("ask the hub of site %s: %w", in.Site, err)
			}
		case reply.Escapes:
			return wire.SiteFile{}, stamp.ErrEscapes
		case reply.Changed:
			return wire.SiteFile{}, refusal(in.String() + " has changed since the run began; zorilla rerun uses the current version")
		case reply.Error != "":
			return wire.SiteFile{}, errors.New(reply.Error)
		case *reply == wire.SiteFile{}:
			lastReply = time.Now()
		default:
			return *reply, nil
		}
	}
}

// A hubRoute opens the streams for copies from a hub. It is safe for concurrent use.
type hubRoute struct {
	failing  atomic.Pointer[time.Time] // since when the direct streams have failed; nil if the last one has not
	detoured atomic.Bool               // some stream has gone through the launcher
}

func (r *hubRoute) open(ctx context.Context, a *agent.Agent, hub wire.NodeID, f *wire.SiteFile) (staging.Stream, error) {
	s, err := a.OpenExport(ctx, hub, f, false)
	if err == nil {
		r.failing.Store(nil)
		return s, nil
	}

	r.failing.CompareAndSwap(nil, new(time.Now()))
	if since := r.failing.Load(); since == nil || time.Since(*since) < routeWait {
		return nil, err
	}
	if s, err = a.OpenExport(ctx, hub, f, true); err == nil {
		r.detoured.Store(true)
	}
	return s, err
}
