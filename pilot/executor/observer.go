package executor

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// An Observer is told which programs an executor starts. Its methods are called concurrently, and must not
// block.
type Observer interface {
	// Started reports the start of a process that runs code of a job or of its packages.
	Started(job wire.JobID, argv []string, isTask bool)
	// Refused reports that a worker could not start.
	Refused(job wire.JobID, err error)
}

// observeStart reports a process to the executor's observer. It shortens paths in the working directory.
func observeStart(e *enclosure, argv []string) {
	if e.x.Observer == nil {
		return
	}
	argv = slices.Clone(argv)
	for i, arg := range argv {
		if name, ok := strings.CutPrefix(arg, e.attempt.workDir.Path()+"/"); ok {
			argv[i] = "./" + name
		}
	}
	e.x.Observer.Started(e.attempt.start.Key.Job, argv, e.kind == kindTask)
}

// ProbeSandbox returns the sandbox that workers get on this host.
func (e *Executor) ProbeSandbox() (wire.Sandbox, error) {
	best, err := e.sandbox()
	if plan, refused := e.decide(isolation.Job{Sandbox: true}); refused == nil {
		return plan.Sandbox, nil
	}
	return best, err
}

// SetSite replaces Config.Site, for a pilot that learns its site when it joins. It must be called before the
// agent runs.
func (e *Executor) SetSite(site string) {
	e.Site = site
	e.files.site = site
}
