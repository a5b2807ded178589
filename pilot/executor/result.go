package executor

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/vm"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// collect finds the worker's result files and makes them available for download. If all is
// set, it takes every changed file, for the next attempt, or none if any of them cannot be read.
func (a *attempt) collect(w workerSettings, l *launch, all bool, result *wire.Result) {
	if a.ctx.Err() != nil {
		return
	}
	if a.x.Dir.Check() != nil {
		result.Missing = 1
		return
	}

	if w.isCommonDir { // an NFS client learns of another host's change to a file when it opens that file
		disk.Freshen(a.ctx, writtenDir(w))
	}
	hasFiles, err := a.selectResults(w, l, all, result)
	a.releasePath()
	a.results.dir = writtenDir(w)
	if err == nil && !hasFiles {
		a.results.dir = ""
	}
	a.results.moveToOriginal() // after an error too, so that the user can take the files

	var found *staging.Collected
	if hasFiles {
		found, err = a.findResults()
	}
	if err != nil {
		a.log.Warn("output files not collected", "error", err)
		result.Warnings = append(result.Warnings, "output files not collected: "+err.Error())
		result.Missing = 1
	}
	if found == nil {
		return
	}

	result.Missing = uint32(min(found.Lost, math.MaxInt32))
	for _, s := range found.Skipped {
		if s.Reason.Lost() && len(result.Warnings) < wire.MaxWarnings {
			result.Warnings = append(result.Warnings, unsentWarning(s))
		}
	}
	if found.Set.Len() > 0 && !(all && result.Missing > 0) {
		set := a.results.offer(found)
		result.Root = set.Root
		result.Times = set.Times
	}
	if rank := a.start.Key.Rank; !all && result.Exit.OK() {
		delivery{a.results, a.resultRoot, w.program.SiteOut, []wire.OutUnit{{Index: rank, Number: rank}}}.start()
	}
}

// selectResults reduces the project to the files for [attempt.collect], and adds the warnings about them to result.
// It reports whether there are any.
func (a *attempt) selectResults(w workerSettings, l *launch, all bool, result *wire.Result) (bool, error) {
	patterns := w.program.Outputs
	if all {
		// The other globs add only the environments that they name.
		patterns = slices.Concat(patterns, w.program.Checkpoint, []string{"**"})
		// Complete removes the files of an incomplete checkpoint, which may include a partly overwritten
		// input. The input is not listed as removed, so the next attempt gets the original.
		removed, err := l.follower.Complete(a.ctx)
		if err != nil {
			return false, err
		}
		if removed {
			result.Warnings = append(result.Warnings, "the worker was killed by a signal before its newest checkpoint was complete, so the previous checkpoint is used")
		}
	}
	globs, err := glob.ParseList(patterns)
	if err != nil {
		return false, err
	}

	// The next attempt may still write the unmatched files, and a channel has carried them.
	expectsMatches := !all && !w.program.Channel
	moved, err := finishWorkspace(a.ctx, w, l, staging.Selection{
		Globs:          globs,
		KeepUnmatched:  expectsMatches && result.Exit.OK(),
		InPlace:        w.program.InPlace,
		Temp:           w.temporary,
		Unfinished:     l.unfinishedFiles(w),
		IgnoreRemovals: l.lostInputs != nil,
	})
	if err != nil {
		return false, err
	}
	result.Exit = l.checkWriters(w.program, result.Exit, moved)
	result.Exit = w.discards.check(w.program, result.Exit)
	if !expectsMatches {
		moved.Unmatched = nil
	}
	result.Warnings = append(result.Warnings, outputWarnings(moved)...)
	return moved.Any, nil
}

// findResults lists the files that [attempt.selectResults] has left.
func (a *attempt) findResults() (_ *staging.Collected, err error) {
	if a.resultRoot, err = disk.OpenRoot(a.results.dir); err != nil {
		return nil, err
	}
	return staging.Collect(a.ctx, a.resultRoot)
}

// sharedMemoryWarning returns the warning about shared memory objects that appeared while a worker ran and
// still exist. The pilot does not remove them, because they may belong to another program of the user.
func sharedMemoryWarning(commands []string) string {
	slices.Sort(commands)
	host, _ := os.Hostname()
	text := shortlist.JoinClauses(commands[:min(len(commands), 3)], len(commands))
	warning := fmt.Sprintf("shared memory objects created while the worker ran still exist on %s", host)
	return hint.Add(warning, "unless another of your programs needs them, run on that host: "+text)
}

const memoryNotWatched = "--memory only selected the host: this operating system cannot enforce the limit"

// exitWithin is like exitOf, but also reports that the program exceeded its memory limit.
func exitWithin(p *wire.Program, e process.Exit) wire.Exit {
	if p.Memory > 0 && e.OverMemory {
		why := wire.Reason{Code: wire.ReasonOverMemory, Number: e.Memory, Total: p.Memory}
		return wire.Exit{Reason: wire.ExitProgram, Signal: uint8(syscall.SIGKILL), Why: why}
	}
	return exitOf(e)
}

// exitOf converts the exit of a process to its wire format.
func exitOf(e process.Exit) wire.Exit {
	switch {
	case errors.Is(e.Err, vm.ErrPoweredOff): // the program has probably done that, and would do it again
		return wire.Exit{Reason: wire.ExitProgram, Code: 255, Why: wire.ReasonOf(e.Err)}
	case e.Err != nil:
		return wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(e.Err)}
	case e.Killed:
		return wire.Exit{Reason: wire.ExitKilled, Code: int32(e.Code), Signal: signalNumber(e.Signal)}
	case e.Signal != 0:
		return wire.Exit{Reason: wire.ExitProgram, Signal: signalNumber(e.Signal)}
	}
	return wire.Exit{Reason: wire.ExitProgram, Code: int32(e.Code)}
}

func signalNumber(s syscall.Signal) uint8 {
	if s < 0 || s > 64 {
		return 0
	}
	return uint8(s)
}
