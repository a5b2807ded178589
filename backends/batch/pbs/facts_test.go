package pbs

import "testing"

// A job without GPUs must not move to a queue for GPUs.
func TestQueueWithGPUsIsNotGeneral(t *testing.T) {
	t.Parallel()
	for gpus, want := range map[string]bool{"0": true, "4": false} {
		got := isGeneral(map[string]string{"queue_type": "Execution", "resources_max.ngpus": gpus})
		if got != want {
			t.Errorf("at most %s GPUs: got %v, want %v", gpus, got, want)
		}
	}
}
