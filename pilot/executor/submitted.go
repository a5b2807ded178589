package executor

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
)

// samePaths is what a pilot keeps for submitted jobs, which see the paths of home.
type samePaths struct {
	checked   sync.Map      // the projects for which a mount namespace has worked
	semaphore chan struct{} // for links: a path leads to one job's directory at a time
}

// submitted is nil unless the job was given to our own sbatch.
func (t *attempt) submitted() *wire.Submitted {
	if s := t.start.Program.Script; s != nil {
		return s.Submitted
	}
	return nil
}

// inputs returns the attempt's file set. That of a submitted job is fetched here: home reads it only now.
func (t *attempt) inputs() (staging.Name, error) {
	p := t.start.Program
	if t.submitted() == nil {
		return staging.Name{Root: p.Root, Times: p.Times}, nil
	}
	set, err := t.askForSet(t.starting, wire.StreamInputs, &t.start.Key)
	if err != nil {
		return set, fmt.Errorf("the job's files: %w", err)
	}
	fetch := t.x.files.expect(t.agent, core.Fetch{Job: t.start.Key.Job, Root: set.Root, Times: set.Times, From: p.Holders, Swarm: p.Swarm})
	done := make(chan error, 1)
	t.x.Agent.Go(func() { done <- fetch() }) // it ends with the job
	select {
	case err = <-done:
	case <-t.starting.Done():
		err = t.starting.Err()
	}
	return set, err
}

// showPaths finds a way for a submitted job to see its files at the paths that they have at home. It
// sets t.binds, or makes links, which hide removes.
func (t *attempt) showPaths() (hide func(), err error) {
	s := t.submitted()
	if s == nil {
		return func() {}, nil
	}
	binds, err := t.bindsFor(s)
	if err != nil {
		return nil, err
	}
	for _, b := range binds {
		if strings.HasPrefix(t.x.Dir.Path, b.Path+"/") {
			return nil, unfit(fmt.Errorf("its scratch directory lies in %s, which the job's copy would cover; give the site another scratch", b.Path))
		}
	}
	if _, ok := t.x.paths.checked.Load(s.Root); !ok {
		err = mountns.Check(t.starting, binds...)
	}
	switch {
	case err == nil:
		t.x.paths.checked.Store(s.Root, true)
		t.binds = binds
		return func() {}, nil
	case t.starting.Err() != nil:
		return nil, err
	case t.once != nil:
		return nil, unfit(fmt.Errorf("it cannot show the project at %s: %w", s.Root, err))
	case !s.Link:
		return nil, unfit(fmt.Errorf("it cannot show the project at %s: %w; zorilla slurm --link allows a symbolic link there", s.Root, err))
	}
	return t.linkPaths(binds)
}

// bindsFor lists what the job is to see. The project is last: it may lie in the environment.
func (t *attempt) bindsFor(s *wire.Submitted) (binds []mountns.Bind, err error) {
	for i, path := range s.Inputs {
		binds = append(binds, mountns.Bind{Path: path, Real: filepath.Join(t.workDir.Path(), wire.InputName(i))})
	}
	if t.installed != nil && s.Environment != "" {
		env := t.installed.Environ(nil)
		prefix := cmp.Or(valueOf(env, "VIRTUAL_ENV"), valueOf(env, "CONDA_PREFIX"))
		if at, inside := strings.CutPrefix(s.Environment, s.Root+"/"); prefix != "" && inside {
			root := t.workDir.Root()
			err = errors.Join(root.MkdirAll(filepath.Dir(at), 0o777), root.Symlink(prefix, at))
		} else if prefix != "" {
			binds = append(binds, mountns.Bind{Path: s.Environment, Real: prefix})
		}
	}
	return append(binds, mountns.Bind{Path: s.Root, Real: t.workDir.Path()}), err
}

// linkPaths waits until no other job of this pilot has links, and makes this one's.
func (t *attempt) linkPaths(binds []mountns.Bind) (hide func(), err error) {
	select {
	case t.x.paths.semaphore <- struct{}{}:
	case <-t.starting.Done():
		return nil, t.starting.Err()
	}
	var removes []func()
	hide = func() {
		for _, remove := range slices.Backward(removes) {
			remove()
		}
		<-t.x.paths.semaphore
	}
	for _, b := range binds {
		remove, err := mountns.Link(b)
		if link, ok := errors.AsType[*os.LinkError](err); ok {
			err = link.Err // the same text for each job
		}
		if err != nil {
			hide()
			return nil, unfit(fmt.Errorf("it allows no mount namespace, and no link at %s: %w", b.Path, err))
		}
		removes = append(removes, remove)
	}
	return hide, nil
}
