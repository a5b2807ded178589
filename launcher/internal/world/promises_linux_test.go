package world

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// The known failures show that the other promises can break. For these, the test falsifies the world after a good run.
func TestChecksCanFail(t *testing.T) {
	r := Try(t, func(w *World) {
		lab := w.Host("lab", 1)
		w.Cloud("sky", 20*iaas.Dollar)
		run := w.Start(Job{Tasks: 8, Takes: time.Minute})
		run.Succeeds()

		check(os.Rename(filepath.Join(run.outDir(), "task-1"), filepath.Join(run.outDir(), "task-9")))
		run.checkResults()

		check(os.MkdirAll(filepath.Join(lab.Machines()[0].base(), "zorilla-"+run.id), 0o700))
		w.checkClean(run.id)

		w.cloud().maxCost = 0
	})

	for _, p := range []Promise{Results, Clean, Cost} {
		if !slices.ContainsFunc(r.Broken, func(b Breach) bool { return b.Promise == p }) {
			t.Errorf("the promise %q was not reported as broken", p)
		}
	}
}
