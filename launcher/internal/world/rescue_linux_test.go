package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// A pilot has the only copy of the night's results, and the user presses Ctrl-C before the network is back. The pilot
// saves them when it learns of the end, from the launcher or from the signal of a later gc.
func TestInterruptWhileOnlyPilotHasResults(t *testing.T) {
	sweep := world.Job{Tasks: 2, Takes: minute}
	gang := world.Job{Workers: 2, Takes: minute}

	hubless := func(w *world.World) *world.Site { return w.Hosts("lab", 2, noHub) }
	hosts := func(w *world.World) *world.Site { return w.Hosts("lab", 2) }
	host := func(w *world.World) *world.Site { return w.Host("lab", 2) }
	nothing := func(*world.Site) {}
	killHub := func(lab *world.Site) { lab.AwaitHub().Kill() }
	fillHub := func(lab *world.Site) { lab.Head.SetDiskFull(true) }

	const duringCleanup, afterCleanup = 11 * second, 5 * minute
	for name, tt := range map[string]struct {
		site     func(*world.World) *world.Site
		accident func(*world.Site)
		job      world.Job
		offline  time.Duration
		run      func(*testing.T, func(*world.World))
	}{
		"no hub, back during the cleanup":   {hubless, nothing, sweep, duringCleanup, runLong},
		"no hub, back after the cleanup":    {hubless, nothing, gang, afterCleanup, runLong},
		"dead hub, back during the cleanup": {host, killHub, gang, duringCleanup, runCostly},
		"dead hub, back after the cleanup":  {host, killHub, sweep, afterCleanup, runCostly},
		"full hub, back during the cleanup": {hosts, fillHub, sweep, duringCleanup, runCostly},
		"full hub, back after the cleanup":  {hosts, fillHub, gang, afterCleanup, runCostly},
	} {
		t.Run(name, func(t *testing.T) {
			tt.run(t, func(w *world.World) {
				lab := tt.site(w)
				l := w.Start(tt.job)
				l.AwaitStarts(2)
				w.Sleep(15 * second)

				time.AfterFunc(10*second, func() { tt.accident(lab) })
				go w.Laptop.Disconnect(150*second + tt.offline)
				w.CloseLaptop(150 * second)
				w.Sleep(3 * second)
				l.Interrupt()
				if tt.offline == duringCleanup { // otherwise the stop would wait for the site
					l.InterruptAgain()
				}
				l.Wait()

				w.Sleep(tt.offline)
				w.GC()
				lab.Head.SetDiskFull(false)
				w.Sleep(minute)
				l.Fetch()
				w.Require(l.Starts() == 2, "%d starts for 2 programs", l.Starts())
				w.Require(!l.Attach(), "the run is still attachable")
				requireClean(w, l, lab)
			})
		})
	}
}

// The network fails briefly, and the user presses Ctrl-C twice. The pilot learns of the end before it has given the hub
// its newest results.
func TestSecondInterruptWithoutContact(t *testing.T) {
	for name, site := range map[string]func(*world.World) *world.Site{
		"host":    func(w *world.World) *world.Site { return w.Host("lab", 1) },
		"cluster": func(w *world.World) *world.Site { return w.Cluster("das", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				s := site(w)
				l := w.Start(world.Job{Tasks: 100, Takes: 900 * time.Millisecond})
				l.AwaitReady(s)
				l.AwaitFinishes(25)

				go w.Laptop.Disconnect(3 * second)
				w.Sleep(100 * time.Millisecond)
				l.Abort()
				l.Wait()

				l.Fetch()
				w.Require(!l.Attach(), "the run is still attachable")
				requireClean(w, l, s)
			})
		})
	}
}
