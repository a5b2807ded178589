package process_test

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// Workers have the SCHED_BATCH policy only while SetBatch is on.
func TestBatch(t *testing.T) {
	sup := open(t, 1)
	has := func(id string, policy int) bool {
		p := start(t, sup, sh(id, "cut -d ' ' -f 41 /proc/self/stat"))
		out, _ := drain(p)
		exit(t, p)
		return out == fmt.Sprintln(policy)
	}
	if !has("before", unix.SCHED_NORMAL) {
		t.Skip("the test runs under another policy")
	}
	sup.SetBatch(true)
	if !has("during", unix.SCHED_BATCH) {
		t.Error("a worker does not have the batch policy")
	}
	sup.SetBatch(false)
	if !has("after", unix.SCHED_NORMAL) {
		t.Error("a later worker does not have the normal policy")
	}
}
