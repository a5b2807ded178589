package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// setCommand gives a job its program: what the words of COMMAND mean.
func setCommand(j *workload.Job, words []string, script *scriptFile) (*command.Command, error) {
	if script != nil {
		return script.setCommand(j, words), nil
	}
	if j.Runtime != "" && j.Runtime != "auto" {
		c := &command.Command{App: words[0], Args: words[1:], Site: j.Runtime == "command"}
		j.App, j.Args = c.App, c.Args
		return c, nil
	}
	c, err := command.Read(words)
	if err != nil {
		return nil, err
	}
	useCommand(j, c, words[0])
	return c, nil
}

// useCommand gives a job a command that was read, and the name by which the user knows it.
func useCommand(j *workload.Job, c *command.Command, name string) {
	j.App, j.Args, j.Name = c.App, c.Args, name
	j.JVM = append(c.JVMOpts, j.JVM...)
	if c.Site {
		j.Runtime = "command"
	}
	if c.Mend {
		j.Mend = c.Script
	}
}

// checkHere finds a program missing that this machine is to have, where no other site is used.
func checkHere(j workload.Job, list []*sites.Site) error {
	elsewhere := func(s *sites.Site) bool { return provision.IsRemote(s) || len(s.Setup) > 0 }
	if j.Runtime != "command" || j.Packages != nil && command.Packaged(j.App) || slices.ContainsFunc(list, elsewhere) {
		return nil
	}
	if _, err := exec.LookPath(j.App); err != nil {
		return fmt.Errorf("%s: no such file here, and no program of that name on the PATH", j.App)
	}
	return nil
}

// setOnce decides whether the command runs in worker 0 alone, and starts processes in the others.
func setOnce(c *cli.Context, j *workload.Job, cmd *command.Command, script *scriptFile) error {
	hosts := script != nil && script.Hosts > 1
	switch {
	case j.Sweep != nil && hosts && script.Scheduler == wire.Slurm && !c.IsSet("each") && !c.IsSet("grid"):
		return fmt.Errorf("%s asks for %d hosts, but each task of a sweep has one; to make a job of each task, write: %s", script.file, script.Hosts, asSubmission(c))
	case j.Sweep != nil && hosts:
		return fmt.Errorf("%s asks for %d hosts, but each task of a sweep has one; ask for one node, or run the tasks one by one", script.file, script.Hosts)
	case j.Sweep != nil && c.Bool("once"):
		return errors.New("--once is for -n N; each task of a sweep runs the command by itself")
	case hosts && c.IsSet("workers") && j.Workers != script.Hosts:
		return fmt.Errorf("%s asks for %d hosts, each of which is a worker; leave -n out, or change the script", script.file, script.Hosts)
	case hosts:
		j.Workers = script.Hosts
	case j.Sweep != nil || j.Workers < 2:
		return nil
	case script != nil && (c.Bool("once") || cmd.Starter() != ""):
		return fmt.Errorf("%s asks for one host; leave -n out, and ask for %d nodes in its directives", script.file, j.Workers)
	case !c.Bool("once") && !cmd.IsMPIRun():
		return checkMPI(cmd, j.Workers, os.Args[1:len(os.Args)-c.NArg()], c.Args().Slice())
	}
	if j.Min != 0 && j.Min < j.Workers || c.String("on-failure") == string(job.Ignore) {
		return errors.New("a command that runs once needs all its workers: leave out --min and --on-failure ignore")
	}
	j.Once = &wire.Once{MPI: cmd.MPIRun()}
	if script == nil {
		j.Once.Threads = uint32(max(j.Cores, 1))
	}
	return nil
}

// asSubmission returns the command line that submits a job script to our own sbatch, at the same sites.
func asSubmission(c *cli.Context) string {
	line := []string{"zorilla", "slurm"}
	if c.IsSet("sites") {
		line = append(line, "--sites", c.String("sites"))
	}
	for _, site := range c.StringSlice("site") {
		line = append(line, "--site", site)
	}
	if line = append(line, "sbatch", "--wait"); c.IsSet("array") {
		line = append(line, "--array", strings.Join(c.StringSlice("array"), ","))
	}
	return shellquote.JoinReadable(append(line, c.Args().Slice()...))
}

// checkMPI refuses a command of which each worker would start all processes, or be alone. Before are
// the words before the command, typed its own.
func checkMPI(c *command.Command, workers int, before, typed []string) error {
	line := func(word string, rest []string) string {
		return shellquote.JoinReadable(slices.Concat([]string{"zorilla"}, before, []string{word}, rest))
	}
	switch starter, user := c.Starter(), c.MPIUser(); {
	case starter == "srun":
		return fmt.Errorf("each of %d workers would start all processes of srun; leave srun out: -n %[1]d starts %[1]d processes itself, and for MPI write -n %[1]d mpirun PROGRAM", workers)
	case starter != "":
		return fmt.Errorf("each of %d workers would start all processes of %s; to run it once, with a rank in each worker, write: %s", workers, starter, line("--once", typed))
	case user != "":
		return fmt.Errorf("%s uses MPI: its processes find each other only when mpirun starts them; write: %s", user, line("mpirun", append([]string{c.App}, c.Args...)))
	}
	return nil
}

// setStdin says what the workers read as standard input: the file that the user names, "-"
// for our own, else a regular file that our own comes from. What closes a file that was
// opened for it is returned. A pipe has to be named: a program started from a script has
// some pipe or other, which may never end.
func setStdin(j *workload.Job, name string) (io.Closer, error) {
	nothing := io.NopCloser(nil)
	if name != "" && name != "-" {
		if info, err := os.Stat(name); err != nil || info.Mode().IsRegular() {
			return nothing, err // it is in the job already
		}
		f, err := os.Open(name) // such as a pipe of a shell's <(...)
		if err != nil {
			return nothing, fmt.Errorf("--stdin: %w", err)
		}
		j.Stdin, j.StdinFrom = "", f
		return f, nil
	}
	j.Stdin = ""
	info, err := os.Stdin.Stat()
	switch {
	case name == "-" && (err != nil || term.IsTerminal(int(os.Stdin.Fd()))):
		return nothing, fmt.Errorf("--stdin -: there is nothing to read; write COMMAND | zorilla run --stdin - ..., or zorilla run ... < FILE")
	case name == "-", err == nil && info.Mode().IsRegular() && info.Size() > 0:
		j.StdinFrom = os.Stdin
	}
	return nothing, nil
}

// stdinIgnored reports whether somebody pipes something into this program that the workers
// are not given.
func stdinIgnored(j workload.Job) bool {
	if j.Stdin != "" || j.StdinFrom != nil {
		return false
	}
	info, err := os.Stdin.Stat()
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 && terminal.Unread(os.Stdin)
}
