package main

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// attachWithKept repeats the attach command with the [record.RunInfo.KeptProgram] of run.
func attachWithKept(c *cli.Command, run record.RunInfo) error {
	args := []string{"zorilla", "attach"}
	for _, f := range c.Flags {
		if name := f.Names()[0]; c.IsSet(name) && c.Bool(name) {
			args = append(args, "--"+name)
		}
	}
	return replaceProcess(run.KeptProgram(), append(args, run.Run), run.Run)
}

// keptFailed returns the error for a kept program that could not be executed for the given runs.
func keptFailed(program string, runs []string, err error) error {
	err = fmt.Errorf("cannot execute the version of zorilla that has started %s %s: %w", format.Plural(len(runs), "run"), strings.Join(runs, ", "), err)
	return hint.Errorf(err, "copy the directory %s to a place that allows programs, and repeat the command with the %s in that copy",
		format.Shown(filepath.Dir(program)), filepath.Base(program))
}

// neededVersionText returns the message and hint for a run whose results only another version can get. It returns ""
// for any other run.
func neededVersionText(run record.RunInfo) string {
	needed := run.NeededVersion()
	if needed == "" {
		return ""
	}

	name := run.Header.Run
	if jobs := record.WaitingJobs(run); len(jobs) > 0 {
		name = jobs[0]
	}
	text := "its sites may have results, which only the version that has started it can download: zorilla " + needed
	if path := run.KeptProgramPath(); path != "" && strings.HasPrefix(needed, "devel") { // no release has that build
		text += ", whose copy is missing from " + format.Shown(path)
	}
	return hint.Add(text, fmt.Sprintf("install zorilla %s in another directory, and run zorilla attach %s with that program", needed, name))
}

// checkNeededVersion returns a usage error with the [neededVersionText] of a run, if it has one.
func checkNeededVersion(run record.RunInfo) error {
	if text := neededVersionText(run); text != "" {
		return usage("", "run %s: %s", run.Header.Run, text)
	}
	return nil
}
