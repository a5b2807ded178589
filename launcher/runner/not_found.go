package runner

import (
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// exitNotFound is the exit status of a shell that cannot find a program.
const exitNotFound = 127

// warnIfNotFound emits the [notFoundWarning] of a worker whose output has arrived.
func (j *jobRun) warnIfNotFound(e core.WorkerChanged) {
	if e.Result.Exit.Code != exitNotFound {
		return
	}
	lastError, _ := lastLine(filepath.Join(j.out.Path, record.WorkerName(int(e.Key.Rank)), string(record.Stderr)))
	if text := notFoundWarning(e.Result.Exit, lastError); text != "" {
		j.warned(e.Key.Rank, e.Peer.Site, text)
	}
}

// notFoundWarning returns a warning with a hint if a worker or task has ended because its shell lacked a
// program, and "" otherwise. The argument lastError is the last line of its standard error, which is empty if
// the output went to a file.
func notFoundWarning(exit wire.Exit, lastError string) string {
	if exit.Reason != wire.ExitProgram || exit.Code != exitNotFound {
		return ""
	}
	program := format.ProgramNotFound(lastError)
	switch {
	case program != "":
		return hint.Add("there is no "+format.Shortened(program, maxEventText)+" on the PATH", command.WithHint(program))
	case strings.TrimSpace(lastError) == "":
		return hint.Add("exit status 127 usually means that a program was not found", format.WithHint(""))
	}
	return ""
}
