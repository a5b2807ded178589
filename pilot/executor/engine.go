package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/engine"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// An engineDriver starts each process in a new container of the host's container engine.
type engineDriver struct {
	hostPorts
	engine    *engine.Engine
	resources engine.Resources
}

// openEngine runs the worker's image with a container engine of the host.
func openEngine(ctx context.Context, w workerSettings, l *launch) error {
	e, err := l.x.engines.get(ctx, l.system.image.dir, func() (*engine.Engine, error) { return findEngine(ctx, &l.enclosure) })
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return unfit(fmt.Errorf("cannot run the image with user namespaces (%w), or with a container engine: %w", l.x.namespaces(), err))
	}
	l.driver = engineDriver{engine: e, resources: engine.Resources{Memory: w.program.Memory, GPUs: len(w.gpus) > 0}}
	l.system.writable = e.Layer != engine.LayerNone

	text := fmt.Sprintf("this host forbids containers in user namespaces, so the image runs with its %s, which starts each task more slowly", e.Name)
	switch e.Layer {
	case engine.LayerMemory:
		text = hint.Add(text+" and limits the writable layer (to 64 MiB by default)", "write large files only to the working directory and to /tmp")
	case engine.LayerNone:
		text = hint.Add(text+" and has no writable layer", "write only to the working directory and to /tmp")
	}
	l.warn(text)
	return prepareContainer(ctx, l)
}

// findEngine returns the first container engine of the host that can run the job's image.
func findEngine(ctx context.Context, e *enclosure) (*engine.Engine, error) {
	login, err := e.x.Environment.get(ctx)
	if err != nil {
		return nil, err
	}
	if !engine.Installed(login) {
		return nil, hint.Errorf(engine.ErrNotInstalled, "%s", e.x.apptainerHint(ctx, login, "ask its administrator to allow user namespaces"))
	}

	program, err := e.staticPilot()
	if err != nil {
		return nil, err
	}

	found, err := engine.Open(ctx, engine.Config{
		Root:     realPath(e.system.image.dir),
		Dir:      e.x.Dir.Own("engine-" + rand.Text()[:8]),
		Program:  realPath(program),
		Shielded: e.x.Shielded,
	}, login)
	if err != nil {
		return nil, hint.Errorf(err, "to put another engine on the PATH, add --set '%s.setup=module load NAME'", e.x.Site)
	}
	return found, nil
}

func (d engineDriver) start(ctx context.Context, e *enclosure, spec process.Spec) (*process.Process, error) {
	// The filter of the job's network is installed in the container. A process with that filter cannot use setuid
	// programs, which Apptainer and Podman may need.
	outside := e.entry
	outside.NetworkFilter = ""
	if inside := (enter.Spec{NetworkFilter: e.entry.NetworkFilter, Shielded: e.entry.Shielded}); !inside.Empty() {
		spec.Argv = inside.Command(spec.Argv)
		spec.Argv[0] = d.engine.Program // a container cannot follow the pilot's link in /proc
	}

	useStub(&spec, e.entry, func(s command.Stub) []string { return d.engine.Command(s, e.entry.Mounts, d.resources) })
	outside.Apply(&spec)
	return e.x.startProcess(ctx, spec)
}

func (d engineDriver) wait(_ *enclosure, p *process.Process) process.Exit {
	exit := p.Exit()
	if d.engine.HasDaemon() { // the figures are those of the engine's client
		exit.CPU = 0
		exit.Memory = 0
	}
	return exit
}

// lookPath starts a container with the mounts and the network of e, and looks for the program there.
func (d engineDriver) lookPath(ctx context.Context, e *enclosure, spec process.Spec, _ string) (string, error) {
	name := spec.Argv[0]
	spec.Argv = d.engine.FindCommand(name)
	lookup := *e
	lookup.entry.Discarded = "" // saves a search of the container
	path, err := lookup.output(ctx, spec)

	switch {
	case err != nil && e.network != nil:
		err = fmt.Errorf("cannot start a container of %s in the job's network: %w", d.engine.Name, err)
		return "", hint.Errorf(err, "if the hosts can reach each other, add --network host")
	case err != nil:
		return "", fmt.Errorf("cannot start a container of %s: %w", d.engine.Name, err)
	case path == "":
		return "", exec.ErrNotFound
	}
	return name, nil
}

func (engineDriver) failure() error { return nil }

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
