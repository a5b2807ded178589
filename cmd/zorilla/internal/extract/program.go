// Package extract implements "zorilla extract". A [Program] prints a JSON object for each task that is done, and [Store]
// adds those to the rows of the tasks. A new attempt replaces its task's row, and so removes the object.
package extract

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Limits on the output of one process, in bytes.
const (
	maxStdout = 1 << 20 // a process that prints more is killed
	maxStderr = 4 << 10 // only this much of the end is stored
	maxReason = 300
)

// placeholder stands for the task's directory, in arguments and in the reasons for failures.
const placeholder = "{}"

// A Program is the user's program, which reads the results of one task.
type Program struct {
	Path string // the file that Argv[0] names
	Argv []string
	Jobs int // number of processes at once
}

// A Failure is one reason for which the program has failed.
type Failure struct {
	Tasks []int // task numbers
	Err   error
}

// Dir returns the path of a task's directory as the program gets it. Inside the project it is relative, because a shell
// would split a {} in its script at each space in the project's path.
func Dir(out string, task int) string {
	return terminal.ShortPath(filepath.Join(out, tasks.Name(task)))
}

// Command returns the command line for the task with the given directory.
func (p Program) Command(dir string) []string {
	argv := slices.Clone(p.Argv)
	for i := 1; i < len(argv); i++ {
		argv[i] = strings.ReplaceAll(argv[i], placeholder, dir)
	}
	if slices.Equal(argv, p.Argv) {
		argv = append(argv, dir)
	}
	return argv
}

// Run runs the program for each listed task of the output directory, in the current directory. It sets the Object of
// those for which it succeeds, and returns the failures in the order of their first tasks. When ctx ends, it kills the
// processes, and the results are incomplete.
func (p Program) Run(ctx context.Context, out string, list []tasks.Extraction) []Failure {
	env := slices.Clip(os.Environ())
	errs := make([]error, len(list))
	var taken atomic.Int64
	var wg sync.WaitGroup
	for range min(p.Jobs, len(list)) {
		wg.Go(func() {
			for ctx.Err() == nil {
				i := int(taken.Add(1)) - 1
				if i >= len(list) {
					return
				}
				list[i].Object, errs[i] = p.runFor(ctx, out, list[i].Task, env)
			}
		})
	}
	wg.Wait()

	var failures []Failure
	positions := make(map[string]int)
	for i, err := range errs {
		if err == nil {
			continue
		}
		at, isKnown := positions[err.Error()]
		if !isKnown {
			at = len(failures)
			positions[err.Error()] = at
			failures = append(failures, Failure{Err: err})
		}
		failures[at].Tasks = append(failures[at].Tasks, list[i].Task)
	}
	return failures
}

// Reasons for a [Failure].
var (
	ErrNoDirectory = errors.New("the task has no directory, because that was removed, or the task wrote no file and --pack-logs is set")
	ErrTooMuch     = fmt.Errorf("it printed more than %d MiB", maxStdout>>20)
)

// runFor returns the object that the program prints for one task.
func (p Program) runFor(ctx context.Context, out string, task int, env []string) (string, error) {
	dir := Dir(out, task)
	info, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !info.IsDir()) {
		return "", ErrNoDirectory
	}

	ctx, kill := context.WithCancel(ctx)
	defer kill()
	stdout := &head{onFull: kill}
	stderr := new(tail)

	cmd := exec.CommandContext(ctx, p.Path)
	cmd.Args = p.Command(dir)
	cmd.Env = append(env, "ZORILLA_TASK="+strconv.Itoa(task))
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.WaitDelay = pipeWait

	err = cmd.Run()
	switch {
	case stdout.isFull:
		return "", ErrTooMuch
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		line := strings.ReplaceAll(tasks.ErrorLine(stderr.data), dir, placeholder)
		return "", fmt.Errorf("%w%s", err, format.Because(format.Shortened(line, maxReason)))
	}
	return tasks.ObjectIn(stdout.data)
}

// pipeWait is how long the background processes of a program may keep its output open after its exit.
const pipeWait = 5 * time.Second

// A head stores up to [maxStdout] bytes. If it gets more, it calls onFull and fails.
type head struct {
	data   []byte
	isFull bool
	onFull func()
}

func (h *head) Write(p []byte) (int, error) {
	if len(h.data)+len(p) > maxStdout {
		h.isFull = true
		h.onFull()
		return 0, ErrTooMuch
	}
	h.data = append(h.data, p...)
	return len(p), nil
}

// A tail stores the last [maxStderr] bytes that are written to it.
type tail struct{ data []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.data = append(t.data, p...)
	t.data = slices.Delete(t.data, 0, max(0, len(t.data)-maxStderr))
	return len(p), nil
}
