//go:build unix

package batchjob

import (
	"syscall"
	"testing"
)

func TestOrderNeedsAListener(t *testing.T) {
	dir := jobDir(t.TempDir())
	if err := dir.order(orderShell, syscall.SIGUSR1); err == nil {
		t.Error("an order was accepted before the script has started")
	}

	orders, err := dir.listen()
	if err != nil {
		t.Fatal(err)
	}
	if err := dir.order(orderTasks, syscall.SIGUSR2); err != nil {
		t.Fatal(err)
	}
	if got, want := <-orders, (order{orderTasks, syscall.SIGUSR2}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
