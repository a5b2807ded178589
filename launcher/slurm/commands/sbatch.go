package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxScript is the maximum size of a script in bytes, the same as in Slurm.
const maxScript = 4 << 20

// NamesImage reports whether args is a command line of sbatch or srun whose job names its own container image.
// It reads the script only from a regular file, because the command itself must still be able to read it.
// It ignores mistakes, which the command reports.
func NamesImage(args []string) bool {
	var list []getopt.Option
	var text string
	switch args[0] {
	case "srun":
		list, _, _, _ = srunOptions(args[1:])
	case "sbatch":
		list, args, _ = sbatchOptions(args[1:])
		if len(args) > 0 && isRegular(args[0]) {
			_, text, _ = readScript(list, args, strings.NewReader(""))
		}
	}

	script, _ := jobscript.Sbatch(text, list)
	return script.Image != ""
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// sbatchOptions splits the arguments of sbatch into its options, and the script with its arguments.
func sbatchOptions(args []string) (list []getopt.Option, script []string, err error) {
	table := jobscript.SbatchOptions()
	for len(args) > 0 && getopt.IsOption(args[0]) {
		o, rest, err := table.Next(args)
		if err != nil {
			return nil, nil, err
		}
		// Treat the argument after an unknown option as the option's value, unless it names a file.
		unknown := o.Name == "" && !strings.Contains(o.Text, "=")
		if unknown && len(rest) > 0 && !getopt.IsOption(rest[0]) {
			if info, err := os.Stat(rest[0]); err != nil || info.IsDir() {
				rest = rest[1:]
			}
		}
		list = append(list, o)
		args = rest
	}
	return list, operands(args), nil
}

func (i *invocation) sbatch(args []string) error {
	list, args, err := sbatchOptions(args)
	if err != nil {
		return err
	}
	name, text, err := readScript(list, args, i.stdin)
	if err != nil {
		return err
	}
	s, queue, err := i.submission(name, text, list)
	if err != nil {
		return err
	}

	if queue.has("test-only") {
		fmt.Fprintf(i.stderr, "sbatch: the job would request %v\n", &s.Script)
		return nil
	}

	s.Args = args[min(1, len(args)):]
	client := slurm.NewClient(i.queue)
	number, err := client.Submit(context.Background(), *s)
	if err != nil {
		return err
	}

	if queue.has("parsable") {
		fmt.Fprintln(i.stdout, number)
	} else if !queue.has("quiet") {
		fmt.Fprintln(i.stdout, "Submitted batch job", number)
	}
	if queue.has("wait") {
		_ = i.stdout.Flush() // Main reports the error
		i.status, err = client.Wait(context.Background(), number)
	}
	return err
}

func operands(args []string) []string {
	if len(args) > 0 && args[0] == "--" {
		return args[1:]
	}
	return args
}

// readScript returns the name and text of the job's script. It reads the file at once, because the submitting
// program may remove it soon.
func readScript(list []getopt.Option, args []string, stdin io.Reader) (name, text string, err error) {
	for _, o := range slices.Backward(list) {
		if o.Name == "wrap" && len(args) > 0 {
			return "", "", hint.Errorf(fmt.Errorf("unexpected argument %q after --wrap", args[0]), `put the whole command in quotes: --wrap "COMMAND"`)
		} else if o.Name == "wrap" {
			return "wrap", "#!/bin/sh\n" + o.Value + "\n", nil
		}
	}

	name = "sbatch"
	from := stdin
	if len(args) > 0 && args[0] != "/dev/stdin" {
		f, err := os.Open(args[0])
		if err != nil {
			return "", "", err
		}
		defer f.Close()
		name = filepath.Base(args[0])
		from = f
	}

	data, err := io.ReadAll(io.LimitReader(from, maxScript+1))
	text = string(command.FixEncoding(data))
	switch {
	case err != nil: // the error is returned below
	case len(data) > maxScript || strings.Contains(text, "\x00"):
		err = hint.Errorf(errors.New("the job script is a binary file or is larger than 4 MiB"), "to run a program, use sbatch --wrap PROGRAM")
	case strings.TrimSpace(text) == "":
		err = errors.New("the job script is empty")
	}
	return name, text, err
}

// submission builds the request to the queue from the script's directives and the command-line options. It
// also returns the options that the queue handles itself, such as --hold and --wait.
func (i *invocation) submission(name, text string, list []getopt.Option) (*slurm.Submission, options, error) {
	script, values := jobscript.Sbatch(text, list)
	queue := make(options)
	for name, value := range values {
		queue[name] = []string{value}
	}
	script.Name = cmp.Or(script.Name, name)
	s := &slurm.Submission{Script: *script, Text: text, Env: os.Environ(), Umask: disk.ProcessUmask(), Hold: queue.has("hold"),
		Dependency: values["dependency"], Partition: values["partition"], Comment: values["comment"]}
	errs := make([]error, 2)
	s.Dir, errs[0] = os.Getwd()
	s.Begin, errs[1] = parseTime(values["begin"], i.now, true)
	for _, d := range script.Directives {
		if d.Effect == jobscript.Refused {
			problem := cmp.Or(d.Problem, d.Meaning) // omit hints about the flags of zorilla run, which sbatch lacks
			errs = append(errs, fmt.Errorf("%s: %s", d.Text, problem))
		}
	}
	return s, queue, errors.Join(errs...)
}

// stepOptions are the options of srun that are passed on to the srun at the worker. Sbatch has none of
// them.
const stepOptions = "label|l unbuffered|u mpi= cpu-bind|cpu_bind= kill-on-bad-exit|K overlap exact preserve-env|E pty"

// srunOptions splits the arguments of srun into the options of the job, those of the step, and the program with
// its arguments.
func srunOptions(args []string) (list []getopt.Option, step, program []string, err error) {
	stepTable := getopt.New(stepOptions)
	jobTable := jobscript.SbatchOptions()
	for len(args) > 0 && getopt.IsOption(args[0]) {
		o, rest, err := stepTable.Next(args)
		if o.Name != "" {
			step = append(step, "--"+o.Name+"="+o.Value)
		} else {
			o, rest, err = jobTable.Next(args)
			list = append(list, o)
		}
		args = rest
		if err != nil {
			return nil, nil, nil, err
		} else if o.Name == "pty" || o.Name == "array" {
			return nil, nil, nil, fmt.Errorf("zorilla does not support srun --%s", o.Name)
		}
	}
	return list, step, operands(args), nil
}

// srun submits a job that runs one program, prints its output, and waits until its result files are on
// this machine.
func (i *invocation) srun(args []string) error {
	list, step, args, err := srunOptions(args)
	if err != nil {
		return err
	}
	if len(args) == 0 {
		return errors.New("missing the program to run")
	}

	s, _, err := i.submission(filepath.Base(args[0]), "#!/bin/sh\nexec srun \"$@\"\n", list)
	if err != nil {
		return err
	}
	s.Args = slices.Concat(step, []string{"--"}, args)
	i.status, err = slurm.NewClient(i.queue).Run(context.Background(), *s, i.writeOutput)
	return err
}

// writeOutput shows a piece of the output of srun's job. Main reports a failed write to standard output.
func (i *invocation) writeOutput(piece record.OutputWritten) {
	if piece.Stream == record.Stderr {
		_, _ = i.stderr.Write(piece.Data)
		return
	}
	_, _ = i.stdout.Write(piece.Data)
	_ = i.stdout.Flush()
}
