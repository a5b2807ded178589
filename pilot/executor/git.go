package executor

import (
	"context"
	"errors"
	"os/exec"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// findGit warns if the program uses git and the worker has none. Many programs would silently record no commit.
func findGit(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	if !w.program.UsesGit {
		return nil, nil
	}

	place := "host"
	isMissing := false
	if l.plan.Root.IsImage() {
		spec := l.spec
		spec.Argv = []string{"git"}
		_, err := l.driver.lookPath(ctx, &l.enclosure, spec, l.startDir(w))
		place = "image"
		isMissing = errors.Is(err, exec.ErrNotFound)
	} else {
		_, err := runtimes.FindProgramIf("git", valueOf(l.spec.Env, "PATH"), l.canRun)
		isMissing = err != nil
	}

	if isMissing {
		l.warn(hint.Add("the program may ask git about the project, but the "+place+" has no git", "add --with git"))
	}
	return nil, nil
}
