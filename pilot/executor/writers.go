package executor

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/staging"
)

// awaitWriters gives the processes that outlive a successful program time to finish its output and its files. The pilot
// cannot see the processes in a virtual machine, or those that a container engine runs.
func awaitWriters(_ context.Context, w workerSettings, l *launch) (func(), error) {
	if l.plan.Driver == isolation.Native {
		l.spec.ResultsDir = w.dir.Top()
	}
	return nil, nil
}

// checkWriters turns a successful exit into a failure if a process was killed while it had one of the results open.
//
// A job script still succeeds, as it does under its scheduler. Many such scripts leave a monitor running, because the
// scheduler kills that.
func checkWriters(p *wire.Program, exit wire.Exit, results staging.Moved) wire.Exit {
	if results.Unfinished == "" || !exit.OK() || p.Script != nil {
		return exit
	}
	why := wire.Reason{Code: wire.ReasonWriterKilled, Detail: results.Unfinished}
	return wire.Exit{Reason: wire.ExitProgram, Code: job.ExitSites, Why: why.Clip(wire.MaxReason)}
}
