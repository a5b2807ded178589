package process

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// lowAutogroupNice is the nice value of a low-priority worker's autogroup (see sched(7)). The guard
// process that supervises the worker is in the same autogroup, and with the maximum value it might not
// answer the pilot in time.
const lowAutogroupNice = 10

// Retries for setting the priority of an autogroup. Linux lets a user without privileges change an
// autogroup only if no process on the host has done so in the last 100 ms.
const (
	autogroupPause = 110 * time.Millisecond
	autogroupTries = 30
)

// setLowPriority sets the priority of the autogroup that the guard shares with its workers. It ignores
// errors, because not every kernel has autogroups.
func (g *guard) setLowPriority(ctx context.Context, low bool) {
	if g.lowPriority.Load() == low {
		return
	}
	nice := 0
	if low {
		nice = lowAutogroupNice
	}
	path := "/proc/" + strconv.Itoa(g.cmd.Process.Pid) + "/autogroup"
	for range autogroupTries {
		err := os.WriteFile(path, []byte(strconv.Itoa(nice)), 0)
		if !errors.Is(err, unix.EAGAIN) {
			g.lowPriority.Store(low)
			return
		}
		if !backoff.Sleep(ctx, autogroupPause) {
			return
		}
	}
}
