//go:build unix

package runner_test

import (
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestAddSite adds a site while a job waits for its second slot. The first worker ends only after
// the second has run, so the job must use the new site.
func TestAddSite(t *testing.T) {
	b := localBench(t)
	cfg := b.Options("[site.first]\nurl = \"local:\"\nslots = 1\n")
	second := b.Sites("[site.second]\nurl = \"local:\"\nslots = 1\n")[0]
	r, err := runner.Up(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Down(true)

	gate := filepath.Join(b.Dir, "gate")
	job := workload.Job{Workers: 2, Min: 1, Out: filepath.Join(b.Dir, "out")}
	job.App = b.Script("if [ $ZORILLA_RANK = 1 ]; then : >" + gate + "; fi\nwhile [ ! -e " + gate + " ]; do sleep 0.02; done\n")
	var add sync.Once
	addWhenRunning := func(e record.Event) {
		if w, ok := e.Data.(record.WorkerChanged); ok && w.State == record.WorkerRunning {
			add.Do(func() {
				if err := r.AddSite(second); err != nil {
					t.Error(err)
					r.Stop(true)
				}
			})
		}
	}
	timeout := time.AfterFunc(2*time.Minute, func() { r.Stop(true) })
	defer timeout.Stop()
	result := r.RunJob(t.Context(), job, runner.Options{Events: addWhenRunning}, runner.Stopper{})
	e2e.WantOK(t, result)
	if w := result.Report.Workers; len(w) != 2 || w[0].Site != "first" || w[1].Site != "second" {
		t.Errorf("workers %+v, want one at each site", w)
	}
	if info := r.Info(); !slices.ContainsFunc(info.Pilots, func(p wire.Peer) bool { return p.Site == "second" }) || len(info.Sites) != 2 {
		t.Errorf("Info() = %+v, want both sites with their pilots", info)
	}

	// A later job gets an event for each pilot that joined before it.
	var pilotSites []string
	notePilot := func(e record.Event) {
		if p, ok := e.Data.(record.PilotChanged); ok && p.State == record.PilotUp {
			pilotSites = append(pilotSites, p.Site)
		}
	}
	job.Out = filepath.Join(b.Dir, "later")
	e2e.WantOK(t, r.RunJob(t.Context(), job, runner.Options{Events: notePilot}, runner.Stopper{}))
	slices.Sort(pilotSites)
	if !slices.Equal(pilotSites, []string{"first", "second"}) {
		t.Errorf("a later job has events for pilots at %q, want one at each site", pilotSites)
	}

	if err := r.AddSite(second); !errors.Is(err, provision.ErrDuplicate) {
		t.Errorf("AddSite of the same name: %v, want ErrDuplicate", err)
	}
	third := *second
	third.Name = "third"
	third.Lease = 1000 * time.Hour
	if err := r.AddSite(&third); err == nil {
		t.Error("AddSite accepted a lease that is longer than the one in the ledger")
	}

	end := r.Down(false)
	e2e.WantOK(t, end)
	if len(end.Report.Sites) != 2 {
		t.Errorf("the session's report has the sites %+v, want both", end.Report.Sites)
	}
	e2e.WantNoLocalLeftovers(t, end.Run)
	if err := r.AddSite(&third); !errors.Is(err, provision.ErrStopped) {
		t.Errorf("AddSite after Down: %v, want ErrStopped", err)
	}
}
