package executor

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// discards passes the names of discarded files from the review of a process to the decision about its exit.
type discards struct{ files []string }

// check turns a successful exit into a failure if the last process has written a result to a place that is discarded. With
// --return, only the files that the patterns match are results. The receiver may be nil.
func (d *discards) check(p *wire.Program, exit wire.Exit) wire.Exit {
	if d == nil || len(d.files) == 0 {
		return exit
	}
	files := d.files
	d.files = nil

	globs, _ := glob.ParseList(p.Outputs) // the patterns have been parsed before
	i := slices.IndexFunc(files, func(file string) bool {
		isSetting := strings.Contains(file, "/.") || strings.HasPrefix(file, "/etc/")
		return !isSetting && (len(globs) == 0 || globs.Match(strings.TrimLeft(file, "~/")))
	})
	if i < 0 || !exit.OK() || p.Channel { // a channel has carried the results
		return exit
	}

	why := wire.ErrorReason("wrote a file that is discarded: " + withoutNewlines(files[i]))
	return wire.Exit{Reason: wire.ExitProgram, Code: job.ExitSites, Why: why.Clip(wire.MaxReason)}
}
