package workload

import (
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A SweepRecord is what a run keeps of its sweep, in its state directory, so that another can do
// the rest: the command as it was typed, for files may have changed, and the values that globs
// and lists gave, for these are not read again.
type SweepRecord struct {
	Flags   []string     `json:"flags"` // what was typed before the command, such as "run"
	Command []string     `json:"command"`
	Dir     string       `json:"dir"` // where it was typed
	Out     string       `json:"out"` // the directory of the results
	Sweep   *tasks.Sweep `json:"sweep"`
	Umask   disk.Umask   `json:"umask"`
}
