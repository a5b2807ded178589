package main

import (
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// isJob reports whether a run has a command, unlike a session.
func isJob(r record.RunInfo) bool { return r.Header.Out != "" }

func notSweepError(r record.RunInfo) error {
	err := usage("", "run %s is not a sweep", r.Header.Run)
	if !isJob(r) {
		return withRunsHint(err)
	}
	return hint.Errorf(err, "to repeat its command, run zorilla rerun --all %s", r.Header.Run)
}

// readSingle returns the request that repeats a run that is not a sweep.
func (s *runScope) readSingle(c *cli.Context, info record.RunInfo, stderr *os.File) (workload.Request, error) {
	run := info.Header.Run
	if needsSweep(c) || !c.Bool("all") || !isJob(info) {
		return workload.Request{}, notSweepError(info)
	}

	r, err := workload.ReadRequest(info)
	if err != nil {
		return r, usage("", "cannot read the command of run %s: %w", run, err)
	}
	if r.Spec.Pool != nil {
		return r, hint.Errorf(usage("", "run %s has provided the workers of a Python pool", run), "run your Python program again")
	}
	if record.IsMasked(r.Spec.Command) {
		return r, hint.Errorf(usage("", "an argument of run %s was not saved, because it may be a secret", run), "start the command again with zorilla run")
	}
	if missing := missingFlags(c, &r.Spec); len(missing) > 0 {
		err := usage("", "run %s had variables or standard input that were not saved", run)
		return r, hint.Errorf(err, "add %s", strings.Join(missing, " "))
	}
	if err := s.relocate(&r, info); err != nil {
		return r, err
	}

	spec := &r.Spec
	spec.Env = slices.DeleteFunc(spec.Env, func(name string) bool { return slices.Contains(spec.UnsavedEnv, name) })
	spec.UnsavedEnv = nil
	spec.UnsavedStdin = false
	spec.Repeats = append([]string{run}, spec.Repeats[:min(len(spec.Repeats), wire.MaxOutRuns/2)]...)

	if !c.Bool("quiet") && !spec.View.Quiet {
		printLine(stderr, "repeating the command of run %s", run)
	}
	return r, nil
}

// missingFlags returns the flags that the user must add, because a saved request lacks their values.
func missingFlags(c *cli.Context, saved *workload.FullSpec) (flags []string) {
	for _, name := range saved.UnsavedEnv {
		setsIt := func(kv string) bool { return strings.HasPrefix(kv+"=", name+"=") }
		if !slices.ContainsFunc(c.StringSlice("env"), setsIt) {
			flags = append(flags, "--env "+name+"=VALUE")
		}
	}
	if saved.UnsavedStdin && !c.IsSet("stdin") {
		flags = append(flags, "--stdin FILE")
	}
	return flags
}
