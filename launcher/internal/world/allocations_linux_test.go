package world_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The laptop sleeps a few seconds after the start, and the pilot with all workers is killed. The other site replaces them.
func TestOtherSiteReplacesAllWorkers(t *testing.T) {
	runLong(t, func(w *world.World) {
		w.Host("a", 2)
		w.Host("b", 2)
		w.JoinNetworks()
		job := w.Start(world.Job{Workers: 2, Takes: minute})
		job.AwaitStarts(2)
		w.Sleep(5 * second)

		time.AfterFunc(second, job.Pilot(1).Kill)
		w.CloseLaptop(3 * minute)
		w.Require(job.Finishes() == 2, "%d workers have finished while the laptop slept", job.Finishes())
		job.Succeeds()
	})
}

// A job needs a workstation behind a gateway and a busy cluster. One public port lets them start it together.
func TestHubsMeetAtPublicPort(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Hosts("lab", 1, fmt.Sprintf("public = 'lab:%d'", world.PublicPort))
		das := w.Cluster("das", 2)
		go das.Occupy(2 * minute)
		job := w.Start(world.Job{Workers: 3, Takes: minute})
		job.AwaitReady(lab, das)

		w.CloseLaptop(6 * minute)
		w.Require(job.Finishes() == 3, "%d workers have finished while the laptop slept", job.Finishes())
		job.Succeeds()
	})
}

// Without a public port, the same job must wait for the laptop. The cluster gets its nodes back meanwhile.
func TestHubReleasesUnusablePilots(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Hosts("lab", 1)
		das := w.Cluster("das", 2)
		go das.Occupy(2 * minute)
		job := w.Start(world.Job{Workers: 3, Takes: minute, Edit: func(s *workload.Spec) { s.GangWait = 2 * minute }})
		w.Sleep(20 * second)

		w.CloseLaptop(5 * minute)
		requireJobs(w, das, 3)
		job.Succeeds()
	})
}

// A job needs two clusters, of which one stays busy. The other one's hub replaces its idle pilot ever more slowly.
func TestHubDelaysUnusedPilots(t *testing.T) {
	runCostly(t, func(w *world.World) {
		free := w.Cluster("free", 1, "pilots = 1", fmt.Sprintf("public = 'free:%d'", world.PublicPort))
		busy := w.Cluster("busy", 1, "pilots = 1")
		go busy.Occupy(25 * minute)
		job := w.Start(world.Job{Workers: 2, Takes: minute, Edit: func(s *workload.Spec) { s.GangWait = 2 * minute }})
		job.AwaitReady(free, busy)

		w.CloseLaptop(20 * minute)
		requireJobs(w, free, 1+4)
		job.Succeeds()
	})
}
