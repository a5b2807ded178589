package runner

import (
	"errors"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/filltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging"
)

// A savingRun is a job that has no state of its own for a take-over.
type savingRun struct{ kind.Run }

func (savingRun) Save(_ *job.Spec, register func() error) error { return register() }

// A plainPlan is a plan that has only traits.
type plainPlan struct {
	kind.Plan
	traits kind.Traits
}

func (p plainPlan) Traits() kind.Traits { return p.traits }

// saveForTakeOver records a run as its first launcher does, and returns it after that launcher's death.
func saveForTakeOver(t *testing.T, j *jobRun) record.RunInfo {
	rec, err := createRecord(j.cfg, record.Header{Run: j.name}, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	files := inputs.SnapshotIn(rec.dir.Path, j.plan.Traits().Rerunnable)
	snapshot, err := staging.OpenInputSnapshot(files.Data)
	if err != nil {
		t.Fatal(err)
	}

	j.run = savingRun{}
	j.handover = &handover{keys: rec.keys, run: j.name, possible: true}
	err = errors.Join(rec.keys.Save(rec.dir.Path), files.Save(snapshot, new(inputs.Index)), snapshot.Close(), j.prepareTakeOver(new(job.Spec)))
	j.handover.begin()
	rec.closeRecord(nil)

	info, runErr := rec.state.Run(j.name)
	if err := errors.Join(err, runErr); err != nil {
		t.Fatal(err)
	}
	return info
}

// The launcher that takes a job over gets each of its fields, except those that are listed here.
func TestTakeOverRestoresJob(t *testing.T) {
	for name, isSweep := range map[string]bool{"workers": false, "sweep": true} {
		t.Run(name, func(t *testing.T) {
			cfg := &Config{State: filepath.Join(t.TempDir(), "state")}
			first := &jobRun{cfg: cfg, name: "aaaaaaaa", plan: plainPlan{traits: kind.Traits{Rerunnable: isSweep}}}
			filltest.Fill(&first.job)
			filltest.Fill(&first.app)
			filltest.Fill(&first.jobID)
			first.job.Resume = false
			first.job.Stdin = filepath.Join(t.TempDir(), "stdin")

			info := saveForTakeOver(t, first)
			saved := ReadResolvedJob(info)
			if saved == nil {
				t.Fatal("the saved job cannot be read")
			}
			if !record.Continues(info) || record.HasWaitingSweep(info) != isSweep {
				t.Error("gc does not see that the job continues, or mistakes its kind")
			}

			second := &jobRun{cfg: cfg, sessionID: first.name, name: first.name, job: saved.Job}
			var session takeOver
			if err := session.reopen(second, nil); err != nil {
				t.Fatal(err)
			}
			defer session.record.closeRecord(nil)

			// The saved request and the saved inputs have these fields.
			want := first.job
			want.Request = workload.Request{}
			want.Sweep = nil
			want.Lists = nil
			want.SiteValues.Files = nil
			want.OnEnd = ""
			want.History = nil // the output directory has it
			// These concern only the start of a run.
			want.Added = 0
			want.Unnamed = nil
			want.ReadEnv = nil
			want.Unsent = nil
			want.Remarks = nil
			want.Warnings = nil

			all := cmp.Exporter(func(reflect.Type) bool { return true })
			if diff := cmp.Diff(want, second.job, all) + cmp.Diff(first.app, saved.App, all); diff != "" {
				t.Errorf("the job has changed (-first +second):\n%s", diff)
			}
			if second.jobID != first.jobID {
				t.Errorf("the job has the ID %v, want %v", second.jobID, first.jobID)
			}
		})
	}
}
