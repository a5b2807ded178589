package wire_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestReleaseCovers(t *testing.T) {
	complete := wire.JobID{1}
	stopped := wire.JobID{2}
	worker := func(attempt uint32, root byte) wire.Bundle {
		return wire.WorkerBundle(wire.Attempt{Attempt: attempt}, wire.Result{Root: wire.Digest{root}})
	}
	stored := worker(1, 1)
	release := wire.ReleaseStored{Jobs: []wire.JobID{complete}, Workers: []wire.StoredWorker{stored.StoredWorker(stopped)}}

	for name, tt := range map[string]struct {
		job    wire.JobID
		bundle wire.Bundle
		want   bool
	}{
		"tasks of a complete job": {complete, wire.Bundle{Seq: 1}, true},
		"tasks of a stopped job":  {stopped, wire.Bundle{Seq: 1}, false},
		"stored worker":           {stopped, stored, true},
		"another job":             {wire.JobID{3}, stored, false},
		"another attempt":         {stopped, worker(2, 1), false},
		"other files":             {stopped, worker(1, 2), false},
	} {
		if got := release.Covers(tt.job, &tt.bundle); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
