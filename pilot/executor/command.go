package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/executor/pythonhook"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/process/wincmd"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// checkRuntime refuses a program whose runtime this pilot does not know. Starting it as a native
// program could run it without the confinement that the runtime provides.
func checkRuntime(_ context.Context, w workerSettings, _ *launch) (func(), error) {
	if _, err := runtimes.Lookup(w.program.Runtime); err != nil {
		return nil, unfit(err)
	}
	return nil, nil
}

// buildEnvironment composes the worker's environment. Later sources override earlier ones:
// defaults, the user's login environment, the image's variables, the job's variables, and zorilla's own.
func buildEnvironment(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	p := w.program
	host := l.x.Environment
	login, err := l.baseEnvironment(ctx)
	if err != nil {
		return nil, err
	}
	login = host.withoutStale(login, p.Stale)
	login = withoutSitePaths(w, l, login)
	if p.Script != nil {
		login = batchjob.Base(login, p.Script, host.fromTerminal)
	}

	env := mergeEnv(
		l.torchVariables(w, slices.Concat(login, p.Env)),
		l.shieldVariables(),
		[]string{pythonhook.Unbuffered},
		login,
		w.jobDirs.variables,
		tempVariables(w.tempDir, host.desktop && !l.plan.Root.IsIsolated()),
		l.system.env,
		w.home.variables(),
		p.Env,
		l.workerVariables(w),
		w.peers.variables(),
	)

	l.spec.Env = l.network.Environ(env)
	l.spec.Limits = host.limits
	return nil, nil
}

// shieldVariables returns the variables that make Java ignore the scheduler's warnings, as other programs do. A JVM
// suspends its threads with SIGUSR2, even if that signal was ignored, and Java 17 crashes when another process sends
// it. The variable selects a real-time signal instead.
func (l *launch) shieldVariables() []string {
	if !l.x.Shielded {
		return nil
	}
	return []string{"_JAVA_SR_SIGNUM=40"}
}

// baseEnvironment returns the user's login environment, as far as the processes may have it. In an image they get the
// image's variables instead.
func (e *enclosure) baseEnvironment(ctx context.Context) ([]string, error) {
	env, err := e.x.Environment.get(ctx)
	if err != nil {
		return nil, err
	}

	switch {
	case e.plan.Root.IsImage(): // a scheduler may have withheld the host's GPUs
		env = slices.DeleteFunc(env, func(kv string) bool { return !gpu.IsVariable(kv) })
	case e.plan.IsSandboxed():
		env = e.forSandbox(env)
	}

	env, err = e.withLocale(ctx, env)
	if err != nil {
		return nil, err
	}
	return append(e.withTimeZone(env), e.system.env...), nil
}

// mergeEnv concatenates environments. If a variable occurs twice, only its last value remains.
func mergeEnv(lists ...[]string) []string {
	cmd := exec.Cmd{Env: slices.Concat(lists...)}
	if runtime.GOOS == "windows" {
		return wincmd.WithPATH(cmd.Environ())
	}
	return cmd.Environ()
}

// workerVariables returns the environment variables with a worker's job, rank and directory.
func (l *launch) workerVariables(w workerSettings) []string {
	start := l.attempt.start
	dir := w.dir.Path()
	env := []string{
		"ZORILLA_JOB=" + start.Key.Job.String(),
		"ZORILLA_RANK=" + strconv.FormatUint(uint64(start.Key.Rank), 10),
		"ZORILLA_SIZE=" + strconv.Itoa(start.Size),
		"ZORILLA_ATTEMPT=" + strconv.FormatUint(uint64(start.Key.Attempt), 10),
		"ZORILLA_SCRATCH=" + dir,
		"PWD=" + filepath.Join(dir, filepath.FromSlash(w.program.Dir)),
	}
	if w.program.Memory > 0 {
		env = append(env, "ZORILLA_MEMORY="+strconv.FormatInt(w.program.Memory, 10))
	}
	if len(w.program.Checkpoint) > 0 { // the program creates this file when its checkpoint is complete
		env = append(env, "ZORILLA_CHECKPOINT="+filepath.Join(dir, snapshot.MarkerName))
	}
	return env
}

// lineArg is the index of LINE in "sh -c LINE".
const lineArg = 2

// buildCommand sets the command line, the start directory and the limits of the process. A shell command line runs in
// bash if the worker has it. The choice is made here so that a task starts only one shell.
func buildCommand(ctx context.Context, w *workerSettings, l *launch) (func(), error) {
	given := w.program
	if !given.ShellLine || len(given.Argv) <= lineArg {
		return nil, setCommand(ctx, *w, l)
	}
	if runtime.GOOS == "windows" { // there, bash may start WSL, and the sh of Git is bash
		inSh := *given
		inSh.Argv = append([]string{"sh"}, given.Argv[1:]...)
		w.program = &inSh
		return nil, setCommand(ctx, *w, l)
	}

	inBash := *given
	inBash.Argv = slices.Clone(given.Argv)
	inBash.Argv[0] = "bash"
	inBash.Argv[lineArg] = loginenv.WithFunctions(given.Argv[lineArg])
	w.program = &inBash

	err := setCommand(ctx, *w, l)
	lacksBash := errors.Is(err, fs.ErrNotExist) || errors.Is(err, exec.ErrNotFound)
	switch {
	case lacksBash && given.Argv[0] == "bash":
		return nil, unfit(missingProgram{err, "bash"})
	case lacksBash:
		w.program = given
		return nil, setCommand(ctx, *w, l)
	case err == nil:
		// Below sshd, bash would read ~/.bashrc, which may put other programs before the job's packages.
		l.spec.Argv = slices.Insert(l.spec.Argv, 1, "--norc")
	}
	return nil, err
}

// setCommand is [buildCommand] for the command as l.program has it.
func setCommand(ctx context.Context, w workerSettings, l *launch) error {
	p := w.program
	kind, command, err := l.resolve(ctx, w, expandArgs(w, l, p.Argv))
	if err != nil {
		return err
	}

	if kind == runtimes.Command && !l.plan.Root.IsImage() && findsCommand(w) {
		name := command.Argv[0]
		command.Argv[0], err = runtimes.FindProgramIf(name, valueOf(l.spec.Env, "PATH"), l.canRun)
		if err != nil {
			return unfit(missingProgram{err, name})
		}
	}
	if kind == runtimes.JVM { // the pilot has found this Java among the host's installations
		l.software().AddProgram(command.Argv[0])
	}

	l.spec.Argv = command.Argv
	l.spec.Env = append(l.spec.Env, command.Env...)
	l.spec.Dir = p.Dir
	l.spec.Umask = disk.Umask(p.Umask)
	l.spec.Memory = p.Memory
	l.spec.LowPriority = l.attempt.start.LowPriority
	l.entry.LowPriority = l.attempt.start.LowPriority
	return findProgram(ctx, w, l)
}

// findProgram enters the worker's enclosure once, and looks for the program there. A mount that fails or a missing
// program would otherwise look like a failure of each task.
func findProgram(ctx context.Context, w workerSettings, l *launch) error {
	spec := l.spec
	if !findsCommand(w) {
		spec.Argv = w.entrypoint.command(spec.Argv)
	}
	name := spec.Argv[0]
	found, err := l.driver.lookPath(ctx, &l.enclosure, spec, l.startDir(w))

	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil && findsCommand(w):
		l.spec.Argv[0] = found
		return nil
	case err == nil:
		return nil
	case !errors.Is(err, exec.ErrNotFound):
		return unfit(err)
	case l.plan.Root.IsImage():
		err = fmt.Errorf("the image has no program %s: %w", name, err)
		return unfit(hint.Errorf(err, "give the program's path in the image, or add it with --with PACKAGE"))
	}
	return nil // the start reports a file that is not executable
}

// findsCommand reports whether the pilot looks for the program of the job's command. Otherwise it looks for the entry
// point, which may change the PATH. A shell is always on the image's own PATH.
func findsCommand(w workerSettings) bool { return w.entrypoint == nil || w.program.ShellLine }

// missingProgram is the error for a program that is not on a worker's PATH.
type missingProgram struct {
	error
	name string
}

func (p missingProgram) Unwrap() error { return p.error }

// Reason implements [wire.ReasonedError].
func (p missingProgram) Reason() wire.Reason {
	return wire.Reason{Code: wire.ReasonMissingProgram, Name: p.name}
}

// resolve returns the program's runtime, and the command that runs argv with it in the worker's
// directory. The placeholders in argv must be expanded. A native program with an absolute path belongs
// to the host and runs unchanged.
func (l *launch) resolve(ctx context.Context, w workerSettings, argv []string) (runtimes.Kind, runtimes.Launch, error) {
	p := w.program
	kind, err := runtimes.Lookup(p.Runtime)
	if err != nil {
		return kind, runtimes.Launch{}, err
	}
	if kind == runtimes.Native && filepath.IsAbs(argv[0]) {
		return kind, runtimes.Launch{Argv: argv}, nil
	}
	app := runtimes.App{Kind: kind, Path: argv[0], Java: int(p.Java)}
	command, err := l.runtimeFinder().Prepare(ctx, app, runtimes.Options{
		Dir:     w.dir.Path(),
		Temp:    w.tempDir,
		App:     argv[0],
		From:    p.Dir,
		Args:    argv[1:],
		Share:   slotShare(w, l),
		Env:     slices.Concat(l.spec.Common, l.spec.Env),
		JVMOpts: l.hostPaths.expand(p.JVM),

		JavaPath: l.trustedJavaPath(packagesVariable(w.layers, "PATH")),
		InImage:  l.plan.Root.IsImage(),
	})
	return kind, command, err
}
