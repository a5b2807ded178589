package world_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A job that exceeds a limit of instances is paid for at most once. It then waits for a cluster, or fails with the key
// to change.
func TestRentingStops(t *testing.T) {
	largeInput := func(spec *workload.Spec) {
		path := filepath.Join(spec.Dir, "data")
		data := make([]byte, 2e6)
		rand.Read(data)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Error(err)
		}
		spec.Inputs = []workload.Input{{Src: path, Dst: "data"}}
	}

	for name, c := range map[string]struct {
		key, value string
		job        world.Job
		rented     int
	}{
		"worker":      {"lifetime", "10m", world.Job{Takes: 12 * minute}, 1},
		"task":        {"lifetime", "10m", world.Job{Tasks: 1, Takes: 12 * minute}, 1},
		"second-task": {"lifetime", "10m", world.Job{Tasks: 2, AtOnce: 1, FirstTakes: second, Takes: 12 * minute}, 1},
		"results":     {"traffic", "1MiB", world.Job{Tasks: 4, AtOnce: 1, Takes: minute, Bulk: 2e6}, 1},
		"inputs":      {"disk", "1MiB", world.Job{Takes: minute, Edit: largeInput}, 0},
	} {
		setting := fmt.Sprintf("%s = '%s'", c.key, c.value)
		flag := "sky." + c.key + "="

		t.Run(name+"-alone", func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				sky := w.Cloud("sky", 20*iaas.Dollar, setting)
				result := w.Start(c.job).Wait()

				w.Require(sky.Rented() == c.rented, "%d instances have started", sky.Rented())
				w.Require(result.Exit == record.ExitSites && strings.Contains(fmt.Sprint(result.Err), flag), "status %d: %v", result.Exit, result.Err)
			})
		})

		t.Run(name+"-beside-cluster", func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 1)
				sky := w.Cloud("sky", 20*iaas.Dollar, setting)
				go das.Occupy(20 * minute)
				w.Sleep(second)
				job := w.Start(c.job)
				job.Succeeds()

				w.Require(sky.Rented() == c.rented, "%d instances have started", sky.Rented())
				w.Require(strings.Contains(fmt.Sprint(job.Warnings()), flag), "warnings: %v", job.Warnings())
			})
		})
	}
}

// Tasks that wait only because of the default limit of 64 cores are no reason to rent.
func TestNoRentBesideFreeCluster(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Cluster("das", 70)
		sky := w.Cloud("sky", 20*iaas.Dollar, "after = '15s'")
		sweep := w.Start(world.Job{Tasks: 66, Takes: 25 * second})
		sweep.Succeeds()

		notes := fmt.Sprint(world.Events[record.Noted](sweep))
		w.Require(sky.Rented() == 0, "%d instances have started", sky.Rented())
		w.Require(strings.Contains(notes, "das.pilots=66"), "notes: %s", notes)
	})
}

// A session rents only for the workers that it has asked its cluster for.
func TestSessionRentsOnlyForShortage(t *testing.T) {
	for name, c := range map[string]struct {
		job          world.Job
		busy         bool
		rented, exit int
	}{
		"sweep": {world.Job{Tasks: 6, Takes: minute}, false, 0, 0},
		"busy":  {world.Job{Tasks: 6, Takes: minute}, true, 2, 0},
		"gang":  {world.Job{Workers: 3, Takes: minute}, false, 0, record.ExitSites},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 6)
				sky := w.Cloud("sky", 200*iaas.Dollar, "after = '15s'", "pilots = 6")
				if c.busy {
					go das.Occupy(10 * minute)
					w.Sleep(second)
				}

				session := w.Up(2)
				result := session.Start(c.job).Wait()
				w.Require(result.Exit == c.exit && sky.Rented() == c.rented, "status %d with %d instances: %v", result.Exit, sky.Rented(), result.Err)
				session.Down()
			})
		})
	}
}

// A job that finds no space on its first instance gets no second one.
func TestRentingStopsAtFullDisk(t *testing.T) {
	runLong(t, func(w *world.World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		job := w.Start(world.Job{Takes: minute})
		w.Sleep(20 * second)
		sky.Machines()[0].SetDiskFull(true)

		w.Require(job.Wait().Exit != 0 && sky.Rented() == 1, "%d instances have started", sky.Rented())
		w.Require(strings.Contains(fmt.Sprint(job.Warnings()), "sky.disk="), "warnings: %v", job.Warnings())
	})
}
