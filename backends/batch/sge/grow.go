package sge

import (
	_ "embed"

	"github.com/zorilla-grid/zorilla/backends/batch"
)

// Shell code with which a hub on the login host lists and cancels batch jobs.
var (
	//go:embed growstatus.sh
	growStatus string
	//go:embed growcancel.sh
	growCancel string
)

var growing = &batch.Growing{
	ID:     `sed -n -e 's/^\([1-9][0-9]*\)$/\1/p' -e 's/.*Your job \([1-9][0-9]*\) (.*/\1/p'`,
	Status: stateTable.Script(growStatus, listJobs),
	Cancel: batch.CancelScript(growCancel, gone),

	ArrayFlag: `-t "1-$gat_k"`,
	ArrayID:   `sed -n -e 's/^\([1-9][0-9]*\)\.1-[0-9]*:1$/\1.@/p' -e 's/.*Your job-array \([1-9][0-9]*\)\..*/\1.@/p'`,
}
