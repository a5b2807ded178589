package main

import (
	"fmt"
	"os/exec"
	"slices"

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
