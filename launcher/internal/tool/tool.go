// Package tool starts the external programs that the launcher needs for a project, such as uv, conda and the
// project's interpreters.
//
// The files and the text of an untrusted project can make such a tool read any file, or run any program. The callers
// do not try to predict that. Instead, the [Runner] for such a project starts each tool in the sandbox of package
// [enter]. The tool can read the project and the user's installed software, and it can use the network. It gets
// neither the home directory nor the user's logins. Its output is as untrusted as the project.
package tool

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A Runner starts tools. The zero value is the runner for a trusted project, and confines nothing.
type Runner struct {
	// Project describes an untrusted project. It is nil for a trusted one.
	Project *Project
	// Scratch is a private directory that confined tools can read, and in which they share a cache. The caller must
	// not use its entry "tools". Empty means that they have no cache.
	Scratch string
	// Watch follows the runner's questions. It may be nil.
	Watch *Watch

	forUser bool // see [Runner.ForUser]
}

// A Command describes one run of a tool.
type Command struct {
	Program string // a path, or a name on the PATH
	Args    []string
	Dir     string        // the working directory; empty means the root directory
	Env     []string      // variables to set, as NAME=VALUE
	Unset   []string      // the names of the user's variables that the tool does not get
	OnlyEnv bool          // the tool gets none of the user's variables
	Stdin   string        // the tool's standard input
	Timeout time.Duration // 0 means 30 minutes
	// IsQuestion marks a command that normally answers at once, such as a request for a version. It has the timeout
	// of a [Watch] instead of Timeout.
	IsQuestion bool
	// KillGroup makes a cancellation also kill the tool's children. The tool then cannot ask for a password.
	KillGroup bool

	// The remaining fields matter only if the tool is confined.

	Reads    []string          // further files that it may read; the project must not have chosen them
	Writes   []string          // directories that it may change; the caller must not write to them afterwards
	Settings map[string]string // the user's configuration files, by their slash-separated path in the tool's home
}

const defaultTimeout = 30 * time.Minute

// An Output holds the text that a tool has printed.
type Output struct{ Stdout, Stderr []byte }

// An Error reports that a tool has run, and has failed.
type Error struct {
	Name string // the tool and its subcommand
	Output
	Exit *exec.ExitError
}

// Error returns the tool's message as one line, without the warnings that precede it and without logins.
func (e *Error) Error() string {
	text := cmp.Or(string(bytes.TrimSpace(e.Stderr)), string(e.Stdout))
	for _, prefix := range []string{"error: ", "Error: ", "ERROR: "} {
		if _, after, ok := strings.Cut(text, prefix); ok {
			text = after
			break
		}
	}
	return e.Name + ": " + cmp.Or(OneLine(text), e.Exit.Error())
}

// ForUser returns a runner that confines nothing. The project must have no influence on its commands. It starts them
// outside the project, because tools read settings from their working directory.
func (r Runner) ForUser() Runner {
	r.forUser = true
	return r
}

// Confines reports whether the runner's tools run in a sandbox.
func (r Runner) Confines() bool { return r.Project != nil && !r.forUser }

// Run runs a tool and waits for it. The error is an [*Error] if the tool exits with a failure, and [ErrNoSandbox]
// if it must be confined and this machine cannot do that.
func (r Runner) Run(ctx context.Context, c Command) (Output, error) {
	name := filepath.Base(c.Program)
	if len(c.Args) > 0 && !strings.HasPrefix(c.Args[0], "-") {
		name += " " + c.Args[0]
	}

	run := func(timeout time.Duration) (Output, error) { return r.run(ctx, c, name, timeout) }
	if c.IsQuestion {
		return cmp.Or(r.Watch, new(Watch)).ask(name, run)
	}
	return run(cmp.Or(c.Timeout, defaultTimeout))
}

// run implements [Runner.Run]. Name describes the command in errors.
func (r Runner) run(ctx context.Context, c Command, name string, timeout time.Duration) (Output, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s %w after %v", name, ErrTimeout, timeout))
	defer cancel()

	path, err := exec.LookPath(c.Program)
	if err != nil {
		return Output{}, err
	}
	argv := append([]string{path}, c.Args...)
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return c.OnlyEnv || slices.Contains(c.Unset, name)
	})
	dir := cmp.Or(c.Dir, string(filepath.Separator))

	switch {
	case r.Confines():
		box, err := r.newSandbox(c, path)
		if err != nil {
			return Output{}, fmt.Errorf("%s: %w", name, err)
		}
		defer box.remove()
		argv = box.spec.Command(argv)
		env = box.environ(env, c.Env)
		dir = box.dir
	case r.Project != nil:
		env = append(env, c.Env...)
		dir = string(filepath.Separator)
	default:
		env = append(env, c.Env...)
	}

	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = append([]string{}, env...) // nil would mean the variables of this process
	cmd.Stdin = strings.NewReader(c.Stdin)
	cmd.Stdout = &limitedWriter{&stdout}
	cmd.Stderr = &limitedWriter{&stderr}
	cmd.WaitDelay = time.Second // for children that still hold the output open
	err = runChild(cmd, c.KillGroup)

	out := Output{stdout.Bytes(), stderr.Bytes()}
	if ctx.Err() != nil {
		return Output{}, context.Cause(ctx)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, &Error{name, out, exit}
	}
	if errors.Is(err, exec.ErrWaitDelay) { // the tool itself has succeeded
		return out, nil
	}
	return out, err
}

// Query asks one of the user's programs for a version or a setting, and returns its standard output without
// surrounding white space. Version managers choose the program by the directory dir. Unlike [Runner.Run], it needs no
// sandbox, so the arguments must not come from the project. It returns an error for a program that an untrusted
// project may have supplied.
func (r Runner) Query(ctx context.Context, dir, program string, args ...string) (string, error) {
	if r.Project != nil && !r.Project.IsUsers(program) {
		return "", fmt.Errorf("%s is not on your PATH, so it must not run outside the sandbox", program)
	}
	out, err := r.ForUser().Run(ctx, Command{Program: program, Args: args, Dir: dir, IsQuestion: true})
	return string(bytes.TrimSpace(out.Stdout)), err
}

// maxOutput is the limit in bytes on each output stream of a tool.
const maxOutput = 512 << 20

// A limitedWriter fails when its buffer has maxOutput bytes.
type limitedWriter struct{ buffer *bytes.Buffer }

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.buffer.Len() > maxOutput {
		return 0, errors.New("the tool has printed too much")
	}
	return w.buffer.Write(p)
}
