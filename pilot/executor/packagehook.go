package executor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// hookTimeout is the timeout for the hook of one layer of packages.
const hookTimeout = 10 * time.Minute

// shellVariables describe the process of a hook, so the worker does not get them.
var shellVariables = []string{"_", "SHLVL", "PWD", "OLDPWD", "INIT_CWD"}

// runPackageHooks runs the hooks of the job's layers, and adds their variables to the environment.
func runPackageHooks(ctx context.Context, l *launch) (func(), error) {
	for _, layer := range l.program.Packages {
		if len(layer.Hook) == 0 || !layer.UsedAt(l.x.Site) {
			continue
		}
		output, err := l.runHook(ctx, layer.Hook)
		if err != nil {
			return nil, fmt.Errorf("activate packages with %s: %w", layer.Hook[0], err)
		}
		variables := slices.DeleteFunc(strings.Split(output, "\x00"), func(variable string) bool {
			name, _, ok := strings.Cut(variable, "=")
			return !ok || slices.Contains(shellVariables, name)
		})
		l.spec.Env = mergeEnv(l.spec.Env, variables)
	}
	return nil, nil
}

// runHook runs a command in the worker's directory and environment, and returns its standard output.
func (l *launch) runHook(ctx context.Context, argv []string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, hookTimeout, fmt.Errorf("timed out after %v", hookTimeout))
	defer cancel()
	var stdout strings.Builder
	var stderr outputTail
	spec := l.spec
	spec.Argv = argv
	spec.Stdout = &stdout
	spec.Stderr = &stderr
	p, err := l.x.supervisor.Start(ctx, spec)
	if err != nil {
		return "", err
	}
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.Kill(0)
		<-p.Done()
		return "", context.Cause(ctx)
	}
	if exit := p.Exit(); !exit.Success() {
		return "", fmt.Errorf("%v: %s", exit, &stderr)
	}
	return stdout.String(), nil
}
