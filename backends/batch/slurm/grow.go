package slurm

import (
	_ "embed"

	"github.com/zorilla-grid/zorilla/backends/batch"
)

// growStatus is the template of the shell code with which a hub on the login host lists batch jobs.
//
//go:embed growstatus.sh
var growStatus string

// growing returns the hub's scripts.
func growing() *batch.Growing {
	const id = `sed -n -e 's/^\([1-9][0-9]*\)\(;.*\)\{0,1\}$/\1/p' -e 's/.*Submitted batch job \([1-9][0-9]*\).*/\1/p'`
	return &batch.Growing{
		ID:     id,
		Status: stateTable.Script(growStatus, listJobs),
		Cancel: batch.CancelScript(`scancel "$@"`, gone),

		ArrayFlag: `--array="1-$gat_k"`,
		ArrayID:   id + ` | sed 's/$/_@/'`,
	}
}
