//go:build unix

package slurm

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/slurm/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The session gets a job no sooner than Settle after sbatch. The job is RUNNING while its files come
// home, and scancel does not stop them.
func TestTimes(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	exited := make(chan launcher.Stopper)
	home, arrive := context.WithCancel(t.Context())
	q, err := Open(t.Context(), Config{
		Tell: t.Errorf,
		Info: func(context.Context) (launcher.Info, error) { return launcher.Info{}, nil },
		Run: func(_ context.Context, _ launcher.Job, opts launcher.Options, stop launcher.Stopper) launcher.Result {
			for _, w := range []runs.WorkerChanged{{State: "granted"}, {State: "running"}, {State: "exited", Exit: new(0)}} {
				opts.Events(runs.Event{Data: w})
			}
			exited <- stop
			<-home.Done()
			return launcher.Result{Outcome: runs.OutcomeOK}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	script, _ := jobscript.Sbatch("true", nil)
	began := time.Now()
	b, err := q.submit(&Submission{Script: *script, Text: "true", Dir: t.TempDir()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	stop, j := <-exited, b.jobs[0]
	if after := time.Since(began); after < Settle {
		t.Errorf("the files are taken %v after sbatch", after)
	}
	if _, err := Ask(q.Dir(), Request{Action: Cancel, Jobs: []int{j.Number}}, nil); err != nil || j.State != record.Running {
		t.Errorf("the job is %s after scancel: %v", j.State, err)
	}
	select {
	case <-stop.Graceful:
		t.Error("scancel stops the files")
	default:
	}
	arrive()
	if <-b.done; j.State != record.Completed {
		t.Errorf("the job ends as %s", j.State)
	}
}

func TestRoom(t *testing.T) {
	pilot := []wire.Peer{{Offer: wire.Offer{Slots: 4, Cores: 4, GPUs: 1}}}
	for _, c := range []struct {
		name string
		info launcher.Info
		jobs [][2]int // cores and GPUs
		want string
	}{
		{"small jobs do not overtake", launcher.Info{Pilots: pilot}, [][2]int{{2}, {4}, {1}}, "[0]"},
		{"but for those that wait for a GPU", launcher.Info{Pilots: pilot}, [][2]int{{1, 1}, {1, 1}, {3}, {1}}, "[0 2]"},
		{"the session judges what is too large", launcher.Info{Pilots: pilot}, [][2]int{{8}, {8}, {4}}, "[0 2]"},
		{"pilots are asked for", launcher.Info{Sites: []runs.SiteChanged{{Wanted: 2}}}, [][2]int{{1}, {1}, {1}, {1}}, "[0 1 2]"},
	} {
		r := roomOf(c.info)
		var got []int
		for i, size := range c.jobs {
			if r.admit(&jobscript.Script{Script: wire.Script{Cores: size[0]}, GPUs: size[1]}) {
				got = append(got, i)
			}
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: of %v it admits %v, want %s", c.name, c.jobs, got, c.want)
		}
	}
}

func TestDependencies(t *testing.T) {
	q, b := &Queue{jobs: make(map[int]*job)}, new(batch)
	for task, state := range []record.State{record.Completed, record.Failed, record.Running} {
		j := &job{LoggedJob: record.LoggedJob{Number: 1 + task, Array: 1, Task: task, State: state}, batch: b}
		q.jobs[j.Number], b.jobs = j, append(b.jobs, j)
		b.count.add(state, 1)
	}
	for text, want := range map[string]verdict{
		"": satisfied, "1": notYet, "after:1": satisfied, "singleton": notYet, "aftercorr:1": satisfied,
		"afterok:1_0:1_1": never, "afterok:1_0,2": never, "afterany:1_1": satisfied, "afternotok:1_0": never,
		"afterok:1_1?afterok:1_2": notYet, "afterok:1_0,afternotok:1_1": satisfied,
	} {
		d, err := q.readDependency(text)
		if got := d.check(new(job), false); got != want || err != nil {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}
