package world_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Work finishes at night on pilots that stay. Then the node with one of the two copies of a result is lost.
func TestOneCopyIsLost(t *testing.T) {
	jobs := map[string]world.Job{"sweep": {Tasks: 2, Takes: minute}, "workers": {Workers: 2, Takes: minute}}
	accidents := map[string]func(*world.Site, *world.Launch){
		"pilot": func(_ *world.Site, run *world.Launch) { run.Pilot(1).Kill() },
		"hub":   func(lab *world.Site, _ *world.Launch) { lab.AwaitHub().Kill() },
		"both": func(lab *world.Site, run *world.Launch) {
			lab.AwaitHub().Kill()
			run.Pilot(1).Kill()
		},
	}
	for name, job := range jobs {
		for lost, accident := range accidents {
			for how, stayAway := range absences {
				t.Run(name+" "+lost+" "+how, func(t *testing.T) {
					runCostly(t, func(w *world.World) {
						lab := w.Hosts("lab", 2)
						run := w.Start(job)
						run.AwaitReady(lab)
						w.Sleep(15 * second)

						time.AfterFunc(2*minute, func() { accident(lab, run) })
						stayAway(w, run, 5*minute)
						run.Succeeds()
						w.Require(run.Starts() == 2, "%d starts for 2 programs", run.Starts())
						w.Require(!run.Warned(record.WarnResultsLost), "the run reports lost results")
					})
				})
			}
		}
	}
}

// The hub's disk is full and the site has no shared directory, so a pilot that is killed at night has the only copies.
// The run reports the repeated work.
func TestRepeatedWorkIsReported(t *testing.T) {
	jobs := map[string]world.Job{"task": {Tasks: 1, Takes: minute}, "worker": {Takes: minute}}
	for name, job := range jobs {
		for how, stayAway := range absences {
			t.Run(name+" "+how, func(t *testing.T) {
				runLong(t, func(w *world.World) {
					das := w.Cluster("das", 2, "shared = 'none'")
					run := w.Start(job)
					run.AwaitReady(das)
					run.AwaitStarts(1)
					w.Sleep(15 * second)

					head := das.AwaitHub().Machine()
					head.SetDiskFull(true)
					time.AfterFunc(2*minute, func() {
						run.Pilot(1).Kill()
						head.SetDiskFull(false)
					})
					stayAway(w, run, 5*minute)
					run.Succeeds()
					w.Require(run.Starts() == 2 && run.Warned(record.WarnResultsLost), "%d starts, and the warnings %v", run.Starts(), run.Warnings())
				})
			})
		}
	}
}

// After the hub's death, a pause breaks the link between two pilots. Neither may repeat the other's finished work.
func TestPilotsWithoutHubRepeatNothing(t *testing.T) {
	for name, job := range map[string]world.Job{
		"gang":  {Workers: 2, Takes: minute},
		"sweep": {Tasks: 2, Takes: minute},
	} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				w.JoinNetworks()
				lab := w.Hosts("lab", 2, "node_timeout = '3m'")
				go w.Cluster("das", 1).Occupy(15 * minute) // its hub keeps the pilots from being isolated
				l := w.Start(job)
				l.AwaitStarts(2)
				l.AwaitReady(lab)
				w.Sleep(10 * second)

				time.AfterFunc(30*second, lab.AwaitHub().Kill)
				time.AfterFunc(90*second, func() { l.Pilot(2).Pause(2 * minute) })
				w.CloseLaptop(9 * minute)
				l.Succeeds()
				w.Require(l.Starts() == 2, "%d starts for 2 programs", l.Starts())
			})
		})
	}
}

// The hub dies with the only copy of a worker's result on its disk. The pilot that succeeds it does not repeat that worker.
func TestSuccessorSkipsFinishedWorker(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 2)
		job := w.Start(world.Job{Workers: 2, Takes: 230 * second})
		job.AwaitStarts(2)
		job.AwaitReady(das)

		time.AfterFunc(110*second, job.Pilot(1).Kill)
		time.AfterFunc(370*second, das.AwaitHub().Kill)
		w.CloseLaptop(10 * minute)
		job.Succeeds()
		w.Require(job.Starts() == 3, "%d starts, want 3", job.Starts())
	})
}
