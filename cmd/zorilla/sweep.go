package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/help"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// sweepFlags make a run a sweep, and say how it goes.
func sweepFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "array", Usage: "run a task for each of `NUMBERS`, such as 1-1000 or 0-99:3,200%50; {} in COMMAND is its number"},
		&cli.StringSliceFlag{Name: "each", Usage: "run a task for each file of 'GLOB', or line of @FILE or - : {} in COMMAND is `IT`, which comes last without"},
		&cli.StringSliceFlag{Name: "grid", Usage: "run a task for each value of `NAME=VALUES`, such as lr=1e-3,1e-4 or seed=1-10 or x=@FILE, with each of others; {NAME} in COMMAND is the value; a comma in brackets or quotes is a part of a value; may be repeated"},
		&cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, Usage: "run at most `N` tasks at once", DefaultText: "as many as there is room for"},
		&cli.IntFlag{Name: "max-fails", Usage: "start no more tasks once `N` have failed", DefaultText: "go on"},
	}
}

var parallelPlace = lazyregexp.New(`\{(\.|/|//|/\.)\}`)

// setSweep gives a sweep its command, with places for the values.
func setSweep(c *cli.Context, j *workload.Job, command *command.Command) error {
	if j.Sweep == nil {
		return nil
	}
	if err := j.Sweep.CheckPlaces(c.Args().Slice()); err != nil {
		return err
	}
	j.Workers = 0
	for _, name := range j.Sweep.Command(c.Args().Slice()).Unused() {
		command.Notes = append(command.Notes, fmt.Sprintf("the command has no {%s}, so it does not get the values of --grid %[1]s", name))
	}
	if found := parallelPlace.FindString(strings.Join(c.Args().Slice(), " ")); found != "" {
		command.Notes = append(command.Notes, found+` is GNU parallel's, and stays as it is; a line for the shell can cut a value: 'f={}; echo "${f%.*}" "${f##*/}"'`)
	}
	if err := command.Separate(j.Sweep.IsPlace, j.Sweep.Each() >= 0); err != nil {
		return err
	}
	j.Args = command.Args
	return nil
}

// readSweep makes a job a sweep if flags say so, or its job script, which may be nil.
func readSweep(c *cli.Context, j *workload.Job, script *scriptFile) error {
	if a, ok := c.Context.Value(againKey{}).(*again); ok {
		j.Sweep, j.Record, j.Again, j.Same = a.record.Sweep, *a.record, a.run, a.same
		j.Resume = a.attach != nil
		if j.Sweep.MaxFails = c.Int("max-fails"); c.IsSet("jobs") {
			j.Sweep.Most = c.Int("jobs")
		}
		return nil
	}
	wanted := wantedTasks(c)
	ofScript := script != nil && script.Tasks != ""
	if ofScript {
		if c.IsSet("jobs") {
			script.Tasks, _, _ = strings.Cut(script.Tasks, "%")
		}
		wanted.Array = []string{script.Tasks}
	}
	if !wanted.Any() {
		for _, name := range []string{"jobs", "max-fails"} {
			if c.IsSet(name) {
				return fmt.Errorf("%s is for tasks; say which with --array, --each or --grid", help.Dashed(name))
			}
		}
		return nil
	}
	switch {
	case c.IsSet("workers"), c.IsSet("min"):
		return errors.New("-n starts one parallel program; a sweep takes as many places as there are, or -j N at most")
	case c.IsSet("jobs") && wanted.Most < 1:
		return fmt.Errorf("-j %d: want 1 or more tasks at once", wanted.Most)
	case c.IsSet("max-fails") && c.Int("max-fails") < 1:
		return fmt.Errorf("--max-fails %d: want 1 or more", c.Int("max-fails"))
	case slices.Contains(wanted.Each, "-") && c.String("stdin") == "-":
		return errors.New("--each - and --stdin - would read the same pipe")
	}
	var err error
	if j.Sweep, err = tasks.Parse(wanted, tasks.Files{Read: readList, Glob: glob}); err != nil {
		if ofScript {
			return script.tasksError(err)
		}
		return err
	}
	j.Sweep.MaxFails = c.Int("max-fails")
	j.Record.Flags, j.Record.Command = os.Args[1:len(os.Args)-c.NArg()], c.Args().Slice()
	if n := len(j.Record.Flags) - 1; j.Record.Flags[n] == "--" {
		j.Record.Flags = j.Record.Flags[:n]
	}
	j.Record.Dir, err = os.Getwd()
	return err
}

func wantedTasks(c *cli.Context) tasks.Wanted {
	return tasks.Wanted{Array: c.StringSlice("array"), Each: c.StringSlice("each"), Grid: c.StringSlice("grid"), Most: c.Int("jobs")}
}

// maxList is how many bytes a list of values has at most.
const maxList = 256 << 20

func readList(name string) ([]byte, error) {
	f := os.Stdin
	if name != "-" {
		var err error
		if f, err = os.Open(name); err != nil {
			return nil, err
		}
		defer f.Close()
	}
	data, err := io.ReadAll(io.LimitReader(f, maxList+1))
	if err == nil && len(data) > maxList {
		err = fmt.Errorf("%s: a list has at most %d MB", name, maxList>>20)
	}
	return data, err
}

// glob finds files as a shell does: without hidden ones, in order.
func glob(pattern string) ([]string, error) {
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(pattern, "~/") {
		pattern = home + pattern[1:]
	}
	found, err := doublestar.FilepathGlob(pattern, doublestar.WithNoHidden())
	slices.Sort(found)
	return found, err
}

// expanded finds globs and lists that the shell has written out: then the first value is the
// flag's, and the others look like the command.
func expanded(c *cli.Context) error {
	w, args := wantedTasks(c), c.Args().Slice()
	if len(args) < 2 {
		return nil
	}
	for _, one := range w.Each {
		if strings.ContainsAny(one, "*?[{@") || one == "-" {
			continue
		}
		if n := leading(args, func(a string) bool { return alike(one, a) && exists(a) }); n > 0 && exists(one) {
			return fmt.Errorf("--each: your shell has written out the pattern before we saw it; put it in quotes: --each '%s'", patternOf(append([]string{one}, args[:n]...)))
		}
	}
	for _, one := range w.Grid {
		name, value, _ := strings.Cut(one, "=")
		if n := leading(args, func(a string) bool { return strings.HasPrefix(a, name+"=") }); n > 0 {
			values := []string{value}
			for _, a := range args[:n] {
				values = append(values, strings.TrimPrefix(a, name+"="))
			}
			return fmt.Errorf("--grid: your shell has written out the braces before we saw them; write --grid %s=%s", name, strings.Join(values, ","))
		}
	}
	for _, one := range w.Array {
		if n := leading(args, func(a string) bool { return a != "" && strings.Trim(a, "0123456789") == "" && !exists(a) }); n > 0 {
			return fmt.Errorf("--array: the numbers have to be one word: --array %s", shortRange(append([]string{one}, args[:n]...)))
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// leading counts the words at the beginning that are of a kind; the last word is the command.
func leading(args []string, is func(string) bool) (n int) {
	for n < len(args)-1 && is(args[n]) {
		n++
	}
	return n
}

// alike reports whether two files may be of one pattern: in one directory, with one ending.
// Without any the second must not be a program.
func alike(a, b string) bool {
	if filepath.Dir(a) != filepath.Dir(b) || filepath.Ext(a) != filepath.Ext(b) {
		return false
	}
	info, err := os.Stat(b)
	return filepath.Ext(b) != "" || err == nil && info.Mode()&0o111 == 0
}

// patternOf returns a pattern that matches some names: what they have in common, and a star.
func patternOf(names []string) string {
	head, tail := names[0], names[0]
	for _, n := range names[1:] {
		for !strings.HasPrefix(n, head) {
			head = head[:len(head)-1]
		}
		for !strings.HasSuffix(n, tail) {
			tail = tail[1:]
		}
	}
	if i := strings.LastIndex(tail, "."); i >= 0 {
		tail = tail[i:]
	} else {
		tail = ""
	}
	return head[:strings.LastIndex(head, "/")+1] + "*" + tail
}

// shortRange writes numbers that follow each other as a range.
func shortRange(numbers []string) string {
	if first, last := numbers[0], numbers[len(numbers)-1]; len(numbers) > 2 {
		return first + "-" + last
	}
	return strings.Join(numbers, ",")
}
