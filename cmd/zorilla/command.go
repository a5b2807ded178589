package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/command"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// setCommand gives a job its program: what the words of COMMAND mean.
func setCommand(j *launcher.Job, words []string, script *scriptFile) (*command.Command, error) {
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
func useCommand(j *launcher.Job, c *command.Command, name string) {
	j.App, j.Args, j.Name = c.App, c.Args, name
	j.JVMOpts = append(c.JVMOpts, j.JVMOpts...)
	if c.Site {
		j.Runtime = "command"
	}
	if c.Mend {
		j.Mend = c.Script
	}
}

// checkMPI answers -n N with a program whose processes mpirun starts: each worker would start
// all of them, or be alone. Before are the words before the command, typed its own.
func checkMPI(c *command.Command, workers int, before, typed []string) error {
	n := strconv.Itoa(workers)
	var why string
	var argv []string
	switch starter, user := c.Starter(), c.MPIUser(); {
	case starter == "srun":
		return fmt.Errorf("each of %s workers would start all processes of srun; leave srun out: -n %[1]s starts %[1]s processes itself, and for MPI write --cores %[1]s mpirun -np %[1]s PROGRAM", n)
	case starter != "":
		why, argv = fmt.Sprintf("each of %s workers would start all processes of %s", n, starter), typed
		if i := slices.IndexFunc(typed, func(w string) bool { return filepath.Base(w) == starter }); i >= 0 {
			argv = slices.Concat(typed[:i+1], withProcesses(typed[i+1:], n))
		}
	case user != "":
		why = fmt.Sprintf("%s uses MPI: its processes find each other only when mpirun starts them", user)
		argv = append([]string{"mpirun", "-np", n, c.App}, c.Args...)
	default:
		return nil
	}
	line := []string{"zorilla"}
	for i := 0; i < len(before); i++ {
		name, _, joined := strings.Cut(strings.TrimLeft(before[i], "-"), "=")
		if strings.HasPrefix(before[i], "-") && (name == "n" || name == "workers" || name == "cores") {
			if !joined {
				i++
			}
			continue
		}
		line = append(line, before[i])
	}
	return fmt.Errorf("%s; for %s processes on one host write: %s", why, n, terminal.ShellWords(append(append(line, "--cores", n), argv...)))
}

// withProcesses are the arguments of mpirun with the number of processes, where they have none.
func withProcesses(args []string, n string) []string {
	if slices.ContainsFunc(args, func(a string) bool { return slices.Contains([]string{"-n", "-np", "--np", "-c"}, a) }) {
		return args
	}
	return append([]string{"-np", n}, args...)
}

// checkHere finds a program missing that this machine is to have, where no other site is used.
func checkHere(j launcher.Job, list []*sites.Site) error {
	elsewhere := func(s *sites.Site) bool { return !s.Local() || len(s.Setup) > 0 }
	if j.Runtime != "command" || j.Packages != nil && command.Packaged(j.App) || slices.ContainsFunc(list, elsewhere) {
		return nil
	}
	if _, err := exec.LookPath(j.App); err != nil {
		return fmt.Errorf("%s: no such file here, and no program of that name on the PATH", j.App)
	}
	return nil
}
