package world

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// requireBreach plays a scenario, and requires that it breaks each of the promises.
func requireBreach(t *testing.T, promises []Promise, scenario func(*World)) {
	t.Helper()
	r := Try(t, scenario)
	for _, p := range promises {
		if !slices.ContainsFunc(r.Broken, func(b Breach) bool { return b.Promise == p }) {
			t.Errorf("the promise %q was not reported as broken", p)
		}
	}
}

// These tests falsify the world, to show that its checks can fail.

func TestChecksNoticeDamageAfterRun(t *testing.T) {
	requireBreach(t, []Promise{Kept, Results, Clean}, func(w *World) {
		lab := w.Host("lab", 1)
		run := w.Start(Job{Tasks: 2, Takes: time.Second})
		run.Succeeds()

		check(os.RemoveAll(filepath.Join(run.outDir(), "task-1")))
		run.checkResults()

		check(os.MkdirAll(filepath.Join(lab.Head.base(), "zorilla-"+run.id), 0o700))
		w.checkClean(run.id)
	})
}

func TestChecksNoticeWrongInput(t *testing.T) {
	requireBreach(t, []Promise{Inputs}, func(w *World) {
		w.Host("lab", 1)
		w.Start(Job{Takes: time.Second, Edit: func(s *workload.Spec) {
			check(os.WriteFile(filepath.Join(s.Dir, inputName), nil, 0o600))
		}}).Succeeds()
	})
}

func TestChecksNoticeCost(t *testing.T) {
	if testing.Short() {
		t.Skip("a few stories suffice in short mode")
	}
	requireBreach(t, []Promise{Cap, Idle}, func(w *World) {
		sky := w.Cloud("sky", 20*iaas.Dollar)
		run := w.Start(Job{Takes: 20 * time.Minute})
		w.locked(func() { sky.cloud.maxCost = iaas.Dollar })

		run.AwaitStarts(1)
		w.locked(func() { w.history.attempts[0].ended = time.Now() }) // the instance now seems to be idle
		run.Succeeds()
	})
}

func TestChecksNoticeIdleSlot(t *testing.T) {
	if testing.Short() {
		t.Skip("a few stories suffice in short mode")
	}
	requireBreach(t, []Promise{Continues}, func(w *World) {
		lab := w.Host("lab", 1)
		run := w.Start(Job{Tasks: 2, Takes: stallLimit + 2*time.Minute})
		run.AwaitReady(lab)

		pilot := run.Pilot(1)
		w.locked(func() { pilot.slots++ })
		w.CloseLaptop(stallLimit + time.Minute)
		run.Interrupt()
		run.Wait()
	})
}

// The exceptions of the promise Kept are not reported as breaches.
func TestExceptionsOfKept(t *testing.T) {
	exceptions := map[string]func(*World, *Site){
		"disk destroyed": func(w *World, lab *Site) {
			w.Sleep(time.Minute)
			lab.Head.Wipe()
		},
		"killed at once": func(w *World, lab *Site) {
			w.Sleep(time.Second)
			lab.Pilots()[0].Kill()
		},
	}
	for name, fault := range exceptions {
		t.Run(name, func(t *testing.T) {
			Run(t, func(w *World) {
				lab := w.Host("lab", 1)
				run := w.Start(Job{Tasks: 3, Takes: 2 * time.Minute})
				run.AwaitReady(lab)

				go w.CloseLaptop(4 * time.Minute)
				run.AwaitFinishes(1)
				fault(w, lab)
				run.Succeeds()
			})
		})
	}
}
