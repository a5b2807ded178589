package executor

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// hookTimeout is the timeout for the hook of one layer of packages.
const hookTimeout = 10 * time.Minute

// shellVariables describe the process of a hook, so the worker does not get them.
var shellVariables = []string{"_", "SHLVL", "PWD", "OLDPWD", "INIT_CWD"}

// runPackageHooks runs the hooks of the job's layers, and adds their variables to the environment.
func runPackageHooks(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	for _, layer := range w.program.Packages {
		if len(layer.Hook) == 0 || !layer.UsedAt(l.x.Site) {
			continue
		}
		variables, err := l.readEnvironment(ctx, layer.Hook, l.spec.Env)
		if err != nil {
			return nil, fmt.Errorf("activate packages with %s: %w", layer.Hook[0], err)
		}
		l.spec.Env = mergeEnv(l.spec.Env, variables)
	}
	return nil, nil
}

// readEnvironment runs a command that prints its environment as "env -0" does, and returns the variables.
func (l *launch) readEnvironment(ctx context.Context, argv, env []string) ([]string, error) {
	output, err := l.runHook(ctx, argv, env)
	return slices.DeleteFunc(strings.Split(output, "\x00"), func(variable string) bool {
		name, _, ok := strings.Cut(variable, "=")
		return !ok || slices.Contains(shellVariables, name)
	}), err
}

// runHook runs a command in the worker's directory, and returns its standard output.
func (l *launch) runHook(ctx context.Context, argv, env []string) (string, error) {
	spec := l.spec
	spec.Argv = argv
	spec.Env = env
	return l.output(ctx, spec)
}

// output runs a process for at most hookTimeout, and returns its standard output.
func (e *enclosure) output(ctx context.Context, spec process.Spec) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, hookTimeout, fmt.Errorf("timed out after %v", hookTimeout))
	defer cancel()

	var stdout cappedOutput
	var stderr outputTail
	spec.Stdout = &stdout
	spec.Stderr = &stderr
	p, err := e.startProcess(ctx, spec)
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
	if exit := e.wait(p); !exit.Success() {
		return "", fmt.Errorf("%v: %s", exit, &stderr)
	}
	return string(stdout.text), nil
}

// cappedOutput collects the output of a hook, and fails when it is larger than an environment can be.
type cappedOutput struct{ text []byte }

func (o *cappedOutput) Write(p []byte) (int, error) {
	if len(o.text)+len(p) > wire.MaxExecTotal {
		return 0, io.ErrShortWrite
	}
	o.text = append(o.text, p...)
	return len(p), nil
}
