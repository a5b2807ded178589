package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/engine"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A hostEngine runs a worker's processes with the host's container engine.
type hostEngine struct {
	*engine.Engine
	resources engine.Resources
	inside    enter.Spec // applied in the container
}

// command returns the command line of the process on the host that represents argv; see [engine.Engine.Command].
func (e *hostEngine) command(argv []string, mounts []mountns.Bind) []string {
	if !e.inside.Empty() {
		argv = e.inside.Command(argv)
		argv[0] = e.Program // a container cannot follow the pilot's link in /proc
	}
	return e.Command(argv, mounts, e.resources)
}

// useHostEngine runs the image with a container engine of the host. The error noNamespaces is the reason why this
// pilot cannot do that itself.
func useHostEngine(ctx context.Context, l *launch, noNamespaces error) error {
	e, err := l.x.engines.get(ctx, l.image.dir, func() (*engine.Engine, error) { return l.openEngine(ctx) })
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return unfit(fmt.Errorf("cannot run the image with user namespaces (%w), or with a container engine: %w", noNamespaces, err))
	}
	l.engine = &hostEngine{Engine: e, resources: engine.Resources{Memory: l.program.Memory, GPUs: len(l.gpus) > 0}}
	text := fmt.Sprintf("this host forbids containers in user namespaces, so the image runs with its %s, which starts each task more slowly", e.Name)
	switch e.Layer {
	case engine.LayerMemory:
		text = hint.Add(text+" and limits the writable layer (to 64 MiB by default)", "write large files only to the working directory and to /tmp")
	case engine.LayerNone:
		text = hint.Add(text+" and has no writable layer", "write only to the working directory and to /tmp")
	}
	l.warn(text)
	return nil
}

// openEngine returns the first container engine of the host that can run the job's image.
func (l *launch) openEngine(ctx context.Context) (*engine.Engine, error) {
	login, err := l.x.Environment.get(ctx)
	if err != nil {
		return nil, err
	}
	if !engine.Installed(login) {
		return nil, hint.Errorf(engine.ErrNotInstalled, "%s", l.x.apptainerHint(ctx, login, "ask its administrator to allow user namespaces"))
	}
	program, err := l.staticPilot()
	if err != nil {
		return nil, err
	}
	e, err := engine.Open(ctx, engine.Config{
		Root:     realPath(l.image.dir),
		Dir:      l.x.Dir.Own("engine-" + rand.Text()[:8]),
		Program:  realPath(program),
		Shielded: l.x.Shielded,
	}, login)
	if err != nil {
		return nil, hint.Errorf(err, "to put another engine on the PATH, add --set '%s.setup=module load NAME'", l.x.Site)
	}
	return e, nil
}

// filterInsideEngine moves the filter of the job's network into the container of the host's engine. A process with
// that filter cannot use setuid programs, which Apptainer and Podman may need.
func filterInsideEngine(_ context.Context, l *launch) (func(), error) {
	if l.engine != nil {
		l.engine.inside = enter.Spec{NetworkFilter: l.entry.NetworkFilter, Shielded: l.entry.Shielded}
		l.entry.NetworkFilter = ""
	}
	return nil, nil
}

// findProgram starts a container with the mounts and the network of l, and looks for the program there.
func (e *hostEngine) findProgram(ctx context.Context, l *launch) error {
	name := l.spec.Argv[0]
	path, err := l.runHook(ctx, e.FindCommand(name), l.spec.Env)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && l.network != nil:
		err = fmt.Errorf("cannot start a container of %s in the job's network: %w", e.Name, err)
		return unfit(hint.Errorf(err, "if the hosts can reach each other, add --network host"))
	case err != nil:
		return unfit(fmt.Errorf("cannot start a container of %s: %w", e.Name, err))
	case path == "":
		return notInImage(name, exec.ErrNotFound)
	}
	return nil
}

// An engineCache holds the host's container engine for each image until the executor closes, because Docker must
// import an image first. The zero value is an empty cache.
type engineCache struct {
	byImage sync.Map // maps the root directory of an image to a *cachedEngine
}

type cachedEngine struct {
	lock   chan struct{} // semaphore, held while the engine is being opened
	engine *engine.Engine
}

// get returns the engine for an image. It calls open if the cache has none.
func (c *engineCache) get(ctx context.Context, image string, open func() (*engine.Engine, error)) (_ *engine.Engine, err error) {
	value, _ := c.byImage.LoadOrStore(image, &cachedEngine{lock: make(chan struct{}, 1)})
	cached := value.(*cachedEngine)
	select {
	case cached.lock <- struct{}{}:
		defer func() { <-cached.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if cached.engine == nil {
		cached.engine, err = open()
	}
	return cached.engine, err
}

// close removes the state of all engines. The workers must have exited.
func (c *engineCache) close() (err error) {
	for _, value := range c.byImage.Range {
		if e := value.(*cachedEngine).engine; e != nil {
			err = errors.Join(err, e.Close())
		}
	}
	return err
}
