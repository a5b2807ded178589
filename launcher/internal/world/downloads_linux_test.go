package world_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging"
)

// At a site with slowLink, the download of a file from writeLarge takes 15 seconds.
const slowLink = `bandwidth = "70KB/s"`

func writeLarge(dir, name string) {
	data := make([]byte, 1<<20)
	rand.Read(data)
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		panic(err)
	}
}

func addLargeInput(s *workload.Spec) {
	writeLarge(s.Dir, "large")
	s.Inputs = append(s.Inputs, workload.Input{Src: "large"})
}

// requireSoon requires that await returns before a stalled download would time out.
func requireSoon(w *world.World, event string, await func()) {
	began := w.Elapsed()
	await()
	w.Require(w.Elapsed()-began < staging.DefaultTimeout, "%s only after %v", event, w.Elapsed()-began)
}

// awaitDownload starts a job whose pilot is queued until the site is ready. It returns while that pilot downloads
// the inputs from the launcher.
func awaitDownload(w *world.World, job world.Job) *world.Launch {
	das := w.Cluster("das", 1, slowLink)
	go das.Occupy(minute)
	job.Edit = addLargeInput
	run := w.Start(job)
	run.AwaitReady(das)

	for len(das.Pilots()) == 0 {
		w.Sleep(second)
	}
	w.Sleep(5 * second)
	w.Require(run.Starts() == 0, "the pilot has its inputs already")
	return run
}

// The launcher is killed while a pilot downloads the inputs from it. The download continues from the new launcher.
func TestAttachDuringDownload(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 2, Takes: second}, "gang": {Takes: second}} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				run := awaitDownload(w, job)
				run.Launcher().Kill()
				w.Require(run.Attach(), "the run cannot be taken over")
				requireSoon(w, "the program starts", func() { run.AwaitStarts(1) })
				run.Succeeds()
			})
		})
	}
}

// The laptop is closed while a pilot downloads the inputs from it. The download continues from the hub.
func TestSleepDuringDownload(t *testing.T) {
	runLong(t, func(w *world.World) {
		run := awaitDownload(w, world.Job{Tasks: 2, Takes: second})
		w.CloseLaptop(3 * minute)
		w.Require(run.Finishes() == 2, "%d tasks have finished without the launcher", run.Finishes())
		run.Succeeds()
	})
}

// The launcher is killed while a pilot and its hub download the inputs of tasks. Both get them from the new launcher.
func TestAttachDuringTaskDownload(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1, slowLink)
		sweep := w.Start(world.Job{Tasks: 2, Takes: 2 * minute, Edit: func(s *workload.Spec) {
			writeLarge(s.Dir, "1")
			writeLarge(s.Dir, "2")
			s.Array = nil
			s.Each = []string{"[12]"}
		}})
		w.Sleep(10 * second)
		w.Require(sweep.Starts() == 0, "the pilot has its inputs already")

		sweep.Launcher().Kill()
		w.Require(sweep.Attach(), "the run cannot be taken over")
		requireSoon(w, "the site is ready", func() { sweep.AwaitReady(lab) })
		requireSoon(w, "the first task starts", func() { sweep.AwaitStarts(1) })
		sweep.Succeeds()
	})
}
