package slurm

import (
	_ "embed"
	"errors"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

// growStatus is shell code with which a hub on the login host lists batch jobs.
//
//go:embed growstatus.sh
var growStatus string

var growing = &batch.Growing{
	ID:     `sed -n -e 's/^\([1-9][0-9]*\)$/\1/p' -e 's/.*Submitted batch job \([1-9][0-9]*\).*/\1/p'`,
	Status: growStatus,
	Cancel: batch.CancelScript(`scancel "$@"`, gone),
	Refuse: func(spec gat.JobSpec) error {
		if slices.ContainsFunc(spec.Resources.Native, namesCluster) {
			return errors.New("a hub cannot monitor jobs on other Slurm clusters")
		}
		return nil
	},
}

// namesCluster reports whether flag selects a cluster. Job IDs then include the cluster's name.
func namesCluster(flag string) bool {
	return strings.HasPrefix(flag, "-M") || strings.Contains(flag, "--cluster")
}
