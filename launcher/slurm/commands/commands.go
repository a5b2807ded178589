// Package commands implements sbatch, squeue and the other Slurm commands, as far as programs that
// submit jobs use them. Each command is this program under another name. Package slurm is their queue.
//
// Programs parse the output of these commands, so it follows these rules:
//
//   - sbatch prints one line and nothing else. The queue shows the warnings.
//   - If the state of a job is unknown, the exit status is 1. An empty list would mean "ended".
//   - Each task of an array has its own line, and a state is one word.
//   - No account is named, because Snakemake would check it.
package commands

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
)

// An invocation is the state of one execution of a command.
type invocation struct {
	queue  string // the queue's directory; empty if there is no queue
	now    time.Time
	stdin  io.Reader
	stdout *bufio.Writer
	stderr io.Writer
	status int // the exit status if there is no error
}

var commands = map[string]func(*invocation, []string) error{
	"sbatch":   (*invocation).sbatch,
	"srun":     (*invocation).srun,
	"squeue":   (*invocation).squeue,
	"sacct":    (*invocation).sacct,
	"scancel":  (*invocation).scancel,
	"scontrol": (*invocation).scontrol,
	"sinfo":    (*invocation).sinfo,
	"sacctmgr": noAccounts,
	"sshare":   noAccounts,
}

func noAccounts(*invocation, []string) error { return nil }

// Names returns the names of the Slurm commands that this package implements, sorted.
func Names() []string { return slices.Sorted(maps.Keys(commands)) }

// IsCommand reports whether a binary that was started under the name argv0 should call [Main]. Inside a job
// script, package batchjob implements the commands instead.
func IsCommand(argv0 string) bool {
	if commands[filepath.Base(argv0)] == nil {
		return false
	}
	usesQueue := os.Getenv(slurm.Variable) != "" && !batchjob.Inside()
	return usesQueue || !batchjob.IsCommand(argv0)
}

// NeedsNoQueue reports whether the named command works without a current queue. Such a command uses only
// the job logs, and the queues that the logs refer to.
func NeedsNoQueue(name string) bool {
	return commands[name] != nil && name != "sbatch" && name != "srun" && name != "sinfo"
}

// Main runs the command that args[0] names, and returns its exit status.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	name := filepath.Base(args[0])
	c := &invocation{queue: os.Getenv(slurm.Variable), now: time.Now(), stdin: stdin, stdout: bufio.NewWriterSize(stdout, 64<<10), stderr: stderr}
	var err error
	switch strings.Join(args[1:], " ") {
	case "--version", "-V":
		fmt.Fprintln(c.stdout, batchjob.Version)
	case "--help", "--usage":
		fmt.Fprintf(c.stdout, "This is zorilla's %s. It accepts the common options of the Slurm command. See: zorilla slurm --help\n", name)
	default:
		err = commands[name](c, args[1:])
	}
	if err = errors.Join(err, c.stdout.Flush()); err != nil {
		fmt.Fprintf(stderr, "%s: error: %v\n", name, err)
		return 1
	}
	return c.status
}

// options maps the first name of each option of a command to its values. Unknown options are stored under
// "".
type options map[string][]string

// readOptions splits args into options and operands, which may appear in any order.
func readOptions(table string, args []string) (o options, positional []string, err error) {
	t := getopt.New(table)
	o = make(options)
	for len(args) > 0 && err == nil {
		if !getopt.IsOption(args[0]) {
			positional = append(positional, args[0])
			args = args[1:]
			continue
		}
		var one getopt.Option
		if one, args, err = t.Next(args); one.Name == "" {
			one.Value = one.Text
		}
		o[one.Name] = append(o[one.Name], one.Value)
	}
	if slices.Contains(o[""], "--json") || slices.Contains(o[""], "--yaml") {
		err = errors.New("zorilla does not support --json or --yaml")
	}
	return o, positional, err
}

func (o options) has(name string) bool { return len(o[name]) > 0 }

func (o options) last(name string) string {
	if !o.has(name) {
		return ""
	}
	return o[name][len(o[name])-1]
}

// list returns the values of an option that takes lists, and may be repeated.
func (o options) list(name string) []string {
	return strings.FieldsFunc(strings.Join(o[name], ","), func(r rune) bool { return r == ',' })
}
