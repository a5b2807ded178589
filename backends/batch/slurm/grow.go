package slurm

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
)

// growStatus is the template of the shell code with which a hub on the login host lists batch jobs.
//
//go:embed growstatus.sh
var growStatus string

// growing returns the hub's scripts.
func growing() *batch.Growing {
	anyOf := func(states []string) string { return "^(" + strings.Join(states, "|") + ")$" }
	tables := strings.NewReplacer(
		"@LIST@", listJobs,
		"@PENDING@", anyOf(pendingStates),
		"@HELD_REASON@", heldPattern,
		"@HELD@", anyOf(heldStates),
		"@SUSPENDED@", anyOf(suspendedStates),
		"@DONE@", anyOf(slices.Concat(failedStates, []string{completed, cancelled})),
	)

	return &batch.Growing{
		ID:     `sed -n -e 's/^\([1-9][0-9]*\)\(;.*\)\{0,1\}$/\1/p' -e 's/.*Submitted batch job \([1-9][0-9]*\).*/\1/p'`,
		Status: tables.Replace(growStatus),
		Cancel: batch.CancelScript(`scancel "$@"`, gone),
	}
}
