package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// The laptop sleeps for longer than it would wait for its network, and for less than the lease of the site.
func TestLongSleepSparesWorker(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "lease = '1h'", "node_timeout = '1m'")
		job := w.Start(world.Job{Takes: 14 * minute, Lease: 11 * minute})
		job.AwaitReady(das)
		job.AwaitStarts(1)
		w.CloseLaptop(12 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 1, "the worker has started %d times", job.Starts())
	})
}

// The network fails while a dead hub is being replaced. The laptop then sleeps beyond the lease, and wakes before its
// network does.
func TestLongSleepDuringReplacementOfHub(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1, "node_timeout = '1m'")
		job := w.Start(world.Job{Takes: minute, Lease: 11 * minute})
		job.AwaitReady(lab)

		lab.SlowDown(world.Slowness{Login: 2 * second})
		lab.AwaitHub().Kill()
		pollUntil(w, "the warning about the hub", func() bool { return len(job.Warnings()) > 0 })
		w.Sleep(3 * second)
		go w.Laptop.Disconnect(14 * minute)
		w.Sleep(minute)
		w.CloseLaptop(12 * minute)

		job.Succeeds()
		w.Require(job.Starts() == 1, "the worker has started %d times", job.Starts())
	})
}

// The laptop loses its network, and is closed. The work finishes, and the lease ends. The laptop wakes a minute before its
// network does.
func TestNetworkIsLateAfterLease(t *testing.T) {
	for name, c := range map[string]struct {
		tasks   int
		hubDies bool
	}{
		"worker":          {0, false},
		"sweep, dead hub": {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				job := w.Start(world.Job{Tasks: c.tasks, Takes: minute, Lease: 5 * minute})
				job.AwaitReady(das)
				job.AwaitStarts(1)

				if c.hubDies {
					time.AfterFunc(10*second, das.AwaitHub().Kill)
				}
				go w.Laptop.Disconnect(14 * minute)
				w.Sleep(minute)
				w.CloseLaptop(12 * minute)

				job.Succeeds()
				w.Require(job.Starts() == 1, "the program has started %d times", job.Starts())
			})
		})
	}
}

// Without a hub, a pilot that ends in order removes the run's directory. That is no fault of the host, even if it happens twice.
func TestPilotsWithoutHubEndTwice(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("lab", 1, noHub)
		job := w.Start(world.Job{Takes: 5 * minute})
		for n := 1; n <= 2; n++ {
			job.AwaitStarts(n)
			time.AfterFunc(minute, job.Pilot(n).Terminate)
			w.CloseLaptop(2 * minute)
		}
		job.Succeeds()
	})
}
