package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	startTimeout = 2 * time.Minute  // timeout for an engine to start a container
	stopTimeout  = 20 * time.Second // timeout for an engine to remove a container or an image
	settingsName = "settings.json"  // the file in Config.Dir with the settings
)

// An installation is the program of an engine.
type installation struct{ name, path string }

// findEngines returns the engines on the PATH of env, in order of preference.
func findEngines(env []string) (found []installation) {
	var files []os.FileInfo
	for _, name := range []string{apptainer, singularity, podman, docker} {
		path, err := process.Find(name, "/", env)
		if err != nil {
			continue
		}
		info, err := os.Stat(path)
		if err != nil || slices.ContainsFunc(files, func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
			continue // Apptainer installs singularity as a link to itself
		}
		files = append(files, info)
		found = append(found, installation{name, path})
	}
	return found
}

// Installed reports whether the PATH of hostEnv has an engine.
func Installed(hostEnv []string) bool { return len(findEngines(hostEnv)) > 0 }

// Open returns the first engine on the PATH of hostEnv that starts a trial container. HostEnv is the user's login
// environment. The error is [ErrNotInstalled], or gives the reason for each engine.
func Open(ctx context.Context, c Config, hostEnv []string) (*Engine, error) {
	var login [][]byte
	for _, kv := range hostEnv {
		login = append(login, []byte(kv))
	}

	var failures error
	for _, found := range findEngines(hostEnv) {
		e := &Engine{settings: settings{Config: c, Name: found.name, Path: found.path, Env: login}}
		err := e.open(ctx)
		if err == nil {
			return e, nil
		}
		err = fmt.Errorf("%s: %w", e.Name, errors.Join(err, e.Close()))
		if failures != nil {
			err = fmt.Errorf("%w; %w", failures, err)
		}
		failures = err
	}
	return nil, cmp.Or(context.Cause(ctx), failures, ErrNotInstalled)
}

// open prepares the engine, and starts trial containers to find the best layer.
func (e *Engine) open(ctx context.Context) error {
	if err := os.Mkdir(e.Dir, 0o700); err != nil {
		return err
	}
	if e.Name == docker {
		if err := e.importImage(ctx); err != nil {
			return err
		}
	}

	err := e.try(ctx)
	// A setuid Apptainer allows only root to use a directory as the layer, and its settings may forbid any layer.
	mayBeSetuid := e.Name == apptainer || e.Name == singularity
	for err != nil && e.Layer < LayerNone && mayBeSetuid {
		e.Layer++
		err = e.try(ctx)
	}
	return err
}

// try saves the settings, and runs the pilot's binary in a container.
func (e *Engine) try(ctx context.Context) error {
	data, err := json.Marshal(e.settings)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(e.Dir, settingsName), data, 0o600); err != nil {
		return err
	}
	argv := e.Command(command.Stub{Argv: e.FindCommand(e.Program)}, nil, Resources{})
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // the stub then stops the engine
	cmd.WaitDelay = 2 * stopTimeout
	output, err := cmd.CombinedOutput()
	if err != nil {
		return failure(strings.TrimPrefix(string(output), command.ErrorPrefix+e.Name+": "), err)
	}
	return nil
}

// Close removes the state of the engine. The processes of [Engine.Command] must have exited.
func (e *Engine) Close() error {
	var err error
	if e.removeImage != nil {
		err = e.removeImage()
	}
	return errors.Join(err, disk.Remove(e.Dir))
}

// maxFailure limits the bytes of an engine's output in an error, so that the errors of all engines fit in one
// message.
const maxFailure = 160

// failure returns an error with the last line of a failed command's output, or err if there is no output.
func failure(output string, err error) error {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	// Docker ends with a line that only refers to its help.
	lines = slices.DeleteFunc(lines, func(line string) bool { return line == "" || strings.Contains(line, " --help'") })
	if len(lines) == 0 {
		return err
	}
	line := strings.Join(strings.Fields(lines[len(lines)-1]), " ")
	if len(line) > maxFailure {
		line = "..." + strings.ToValidUTF8(line[len(line)-maxFailure:], "")
	}
	return errors.New(line)
}

// Main is the entry point of the processes that this package starts. Args are the arguments after [Subcommand].
// It returns an exit status, unless it kills this process with the signal that has killed the program.
func Main(args []string) int {
	var status int
	var err error
	end := slices.Index(args, "--")
	switch {
	case end >= 3 && args[0] == roleStub:
		status, err = stubMain(args[1], args[2], args[3:end], args[end+1:])
	case len(args) == 2 && args[0] == roleFind:
		if path, notFound := exec.LookPath(args[1]); notFound == nil || errors.Is(notFound, exec.ErrDot) {
			_, err = fmt.Print(path)
		}
	case len(args) == 3 && args[0] == roleInit:
		err = initMain(args[1], args[2])
	case len(args) == 4 && args[0] == roleImport:
		err = importMain(args[1], args[2], args[3])
	default:
		err = errors.New("only the pilot should run this command")
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, command.ErrorPrefix+err.Error())
		return command.ExitNotStarted
	}
	return status
}
