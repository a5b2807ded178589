package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The user opens the laptop, sees no progress, and presses Ctrl-C. No cleanup removes the results of the night, whenever
// the network returns. Attach downloads them, and starts nothing.
func TestInterruptBeforeNetworkIsBack(t *testing.T) {
	cluster := func(w *world.World) *world.Site { return w.Cluster("das", 2) }
	host := func(w *world.World) *world.Site { return w.Host("lab", 2) }
	cloud := func(w *world.World) *world.Site { return w.Cloud("sky", 20*iaas.Dollar) }
	sweep := world.Job{Tasks: 12, AtOnce: 2, Takes: minute}
	gang := world.Job{Workers: 2, Takes: minute}

	const duringCleanup, afterCleanup = 11 * second, 5 * minute
	for name, tt := range map[string]struct {
		site    func(*world.World) *world.Site
		job     world.Job
		offline time.Duration
		run     func(*testing.T, func(*world.World))
	}{
		"sweep, back during the cleanup":          {cluster, sweep, duringCleanup, runLong},
		"sweep, back after the cleanup":           {cluster, sweep, afterCleanup, runLong},
		"gang on a host, back during the cleanup": {host, gang, duringCleanup, runLong},
		"gang on a host, back after the cleanup":  {host, gang, afterCleanup, runCostly},
		"cloud, back during the cleanup":          {cloud, sweep, duringCleanup, runCostly},
		"cloud, back after the cleanup":           {cloud, gang, afterCleanup, runCostly},
	} {
		t.Run(name, func(t *testing.T) {
			tt.run(t, func(w *world.World) {
				site := tt.site(w)
				l := w.Start(tt.job)
				l.AwaitReady(site)
				l.AwaitStarts(2)

				go w.Laptop.Disconnect(150*second + tt.offline)
				w.CloseLaptop(150 * second)
				w.Sleep(3 * second)
				l.Interrupt()
				l.Wait()

				w.Sleep(tt.offline)
				w.GC()
				w.Sleep(minute)
				starts := l.Starts()
				l.Fetch()
				w.Require(l.Starts() == starts, "attach has started %d programs", l.Starts()-starts)
				w.Require(!l.Attach(), "the run is still attachable")
				requireClean(w, l, site)
			})
		})
	}
}

// A run that is stopped in contact with its site leaves nothing to attach.
func TestInterruptLeavesNoResults(t *testing.T) {
	run(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 4, Takes: 20 * second})
		sweep.AwaitFinishes(2)
		sweep.Interrupt()

		r := sweep.Wait()
		w.Require(r.Exit == record.ExitInterrupted && !r.Resumable, "got status %d; attachable: %v", r.Exit, r.Resumable)
		requireClean(w, sweep, das)
	})
}

// At night the results go to the output directory at a cluster, and the pilot leaves. In the morning the laptop cannot
// sync its record of them. The user follows the advice.
func TestSyncFailsAfterNightWithOutputAtSite(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1)
		sweep := w.Start(world.Job{Tasks: 1, Takes: minute, OutAt: "das"})
		sweep.AwaitReady(das)

		w.Laptop.FailSync(1)
		w.CloseLaptop(3 * minute)
		sweep.Wait()
		sweep.Fetch()
		sweep.Succeeds()
	})
}
