package executor

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/pythonhook"
)

// addPythonHook puts the module of package pythonhook first in PYTHONPATH. A worker without it is only slower.
func addPythonHook(_ context.Context, w workerSettings, l *launch) (func(), error) {
	switch {
	case !slices.Contains(l.spec.Env, pythonhook.Unbuffered): // the user has chosen the buffering
		return nil, nil
	case w.program.UsesPythonPath: // a line such as PYTHONPATH=${PYTHONPATH:-src} would get another meaning
		return nil, nil
	case w.program.Once != nil: // mpirun may pass the path to a host on which another user could create it
		return nil, nil
	}

	dir, err := l.x.pythonHook()
	if err != nil || strings.ContainsRune(dir, os.PathListSeparator) {
		l.attempt.log.Info("Python's output stays unbuffered", "dir", dir, "error", err)
		return nil, nil
	}

	l.expose(dir, readOnly)
	dirs := append([]string{dir}, searchPathOf(l.spec.Env, "PYTHONPATH")...)
	l.spec.Env = mergeEnv(l.spec.Env, []string{"PYTHONPATH=" + joinDistinct(dirs)})
	return nil, nil
}
