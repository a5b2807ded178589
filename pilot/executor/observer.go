package executor

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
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
func (l *launch) observeStart(argv []string) {
	if l.x.Observer == nil {
		return
	}
	argv = slices.Clone(argv)
	for i, arg := range argv {
		if name, ok := strings.CutPrefix(arg, l.root+"/"); ok && l.root != "" { // an installer has no such directory
			argv[i] = "./" + name
		}
	}
	l.x.Observer.Started(l.attempt.start.Key.Job, argv, l.kind == kindTask)
}

// ProbeSandbox returns the sandbox that workers get on this host.
func (x *Executor) ProbeSandbox() (wire.Sandbox, error) {
	sandbox, err := x.sandbox()
	if err == nil && !sandbox.Level.HasNamespaces() && !x.worksInSharedMemory() {
		sandbox.Gaps |= wire.GapSharedMemory
	}
	return sandbox, err
}

// SetSite replaces Config.Site, for a pilot that learns its site when it joins. It must be called before the
// agent runs.
func (x *Executor) SetSite(site string) { x.Site, x.files.site = site, site }
