package quota_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/quota"
)

var small, large = wire.JobID{1}, wire.JobID{2}

func TestCheck(t *testing.T) {
	limits := quota.LimitsOf(wire.Offer{Cores: 1, Memory: 100, Disk: 100})
	for _, test := range []struct {
		resource             quota.Resource
		shared, small, large int64
		want                 []wire.JobID
	}{
		{quota.Memory, 10, 30, 60, nil},
		{quota.Memory, 10, 31, 60, []wire.JobID{large}},
		{quota.Disk, 90, 20, 30, []wire.JobID{large, small}},
		{quota.Threads, 20, 1, 5000, []wire.JobID{large}},
		{quota.Unreadable, 0, 1, 0, []wire.JobID{small}},
	} {
		usage := make(quota.Usage)
		usage.Add(wire.JobID{}, test.resource, test.shared)
		usage.Add(small, test.resource, test.small)
		usage.Add(large, test.resource, test.large)
		excess, stop := limits.Check(usage, map[wire.JobID]bool{small: true, large: true})
		if !slices.Equal(stop, test.want) || (excess == nil) != (test.want == nil) {
			t.Errorf("%+v: got %v, and %v must stop", test, excess, stop)
		}
	}
}

func TestDiskLoss(t *testing.T) {
	const gib = 1 << 30
	var loss quota.DiskLoss
	for _, step := range []struct {
		name              string
		free, used, limit int64
		hasJobs, exceeded bool
	}{
		{"start", 100, 0, 10, false, false},
		{"the owner writes between jobs", 50, 0, 10, false, false},
		{"a job writes visible files", 44, 6, 10, true, false},
		{"it hides a little", 41, 6, 10, true, false},
		{"it hides too much", 39, 6, 10, true, true},
		{"it is gone", 50, 0, 10, false, false},
		{"the owner writes more than a small limit", 47, 0, 1, true, false},
		{"the owner frees space", 80, 0, 10, true, false},
		{"a job hides files in that space", 69, 0, 10, true, true},
	} {
		if got := loss.Check(step.free*gib, step.used*gib, step.limit*gib, step.hasJobs); (got != nil) != step.exceeded {
			t.Errorf("%s: got the excess %v, want one: %t", step.name, got, step.exceeded)
		}
	}
}
