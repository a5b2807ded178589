package job

import (
	"slices"
	"testing"
)

// A cloud that has only a hub gets no tasks, because they would keep the hub's instance running.
func TestRentedHubGetsNoWeight(t *testing.T) {
	sites := []ManagedSite{
		{Name: "host", Reached: true},
		{Name: "unreached"},
		{Name: "rented hub", Terms: Terms{Paid: true}, Reached: true},
		{Name: "rented pilot", Terms: Terms{Paid: true}, Reached: true, Idle: true},
	}
	if got, want := weighWithoutWorkers(sites), []int{1, 0, 0, 1}; !slices.Equal(got, want) {
		t.Errorf("got the weights %v, want %v", got, want)
	}
}
