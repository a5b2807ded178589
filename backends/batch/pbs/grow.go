package pbs

import (
	_ "embed"

	"github.com/zorilla-grid/zorilla/backends/batch"
)

// growStatus is the template of the shell code with which a hub on the login host lists batch jobs.
//
//go:embed growstatus.sh
var growStatus string

var growing = &batch.Growing{
	ID:     `sed -n 's/^\([0-9][0-9]*\.[A-Za-z0-9][A-Za-z0-9_.-]*\)$/\1/p'`,
	Status: statusText + stateTable.Script(growStatus, listText),
	Cancel: batch.CancelScript(`qdel "$@"`, gone),

	ArrayFlag: `-J "1-$gat_k"`,
	ArrayID:   `sed -n 's/^\([0-9][0-9]*\)\[\]\(\.[A-Za-z0-9][A-Za-z0-9_.-]*\)$/\1[@]\2/p'`,
}
