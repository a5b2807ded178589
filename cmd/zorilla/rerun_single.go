package main

import (
	"github.com/urfave/cli/v3"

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
func (s *runScope) readSingle(c *cli.Command, info record.RunInfo) (workload.Request, error) {
	run := info.Header.Run
	if needsSweep(c) || !c.Bool("all") || !isJob(info) {
		return workload.Request{}, notSweepError(info)
	}

	r, err := workload.ReadRequest(info)
	if err != nil {
		return r, requestError(info, err)
	}
	r.Spec.Earlier = nil // only the request of a sweep has it, unless the record was edited
	if r.Spec.Pool != nil {
		return r, hint.Errorf(usage("", "run %s has provided the workers of a Python pool", run), "run your Python program again")
	}
	if err := s.relocate(&r, info); err != nil {
		return r, err
	}

	spec := &r.Spec
	if spec.UnsavedStdin {
		spec.Omitted = append(spec.Omitted, workload.Omission{Flag: "stdin", Value: "FILE"})
		spec.UnsavedStdin = false
	}
	spec.Repeats = append([]string{run}, spec.Repeats[:min(len(spec.Repeats), wire.MaxOutRuns/2)]...)
	return r, nil
}
