//go:build unix

package slurm

import (
	"fmt"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestCapacityAdmitsJobs(t *testing.T) {
	pilot := []wire.Peer{{Offer: wire.Offer{Slots: 4, Cores: 4, GPUs: 1}}}
	for _, c := range []struct {
		name string
		info frontend.Info
		jobs [][2]int // the cores and GPUs that each job requests
		want string
	}{
		{"small jobs do not overtake an older job", frontend.Info{Pilots: pilot}, [][2]int{{2}, {4}, {1}}, "[0]"},
		{"jobs overtake one that waits for a GPU", frontend.Info{Pilots: pilot}, [][2]int{{1, 1}, {1, 1}, {3}, {1}}, "[0 2]"},
		{"one oversized job is passed to the session", frontend.Info{Pilots: pilot}, [][2]int{{8}, {8}, {4}}, "[0 2]"},
		{"extra jobs wait in the session to request pilots", frontend.Info{Sites: []record.SiteChanged{{Wanted: 2}}}, [][2]int{{1}, {1}, {1}, {1}}, "[0 1 2]"},
	} {
		r := capacityOf(c.info)
		var got []int
		for i, size := range c.jobs {
			if r.admit(&jobscript.Script{Script: wire.Script{Cores: size[0]}, GPUs: size[1]}) {
				got = append(got, i)
			}
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: of the jobs %v, admitted %v, want %s", c.name, c.jobs, got, c.want)
		}
	}
}

func TestDependencies(t *testing.T) {
	q := &Queue{jobs: make(map[int]*queuedJob)}
	b := new(batch)
	for task, state := range []State{Completed, Failed, Running} {
		j := &queuedJob{LoggedJob: LoggedJob{Number: 1 + task, Array: 1, Task: task, State: state}, batch: b}
		b.jobs = append(b.jobs, j)
		q.jobs[j.Number] = j
		b.count.add(state, 1)
	}
	for text, want := range map[string]verdict{
		"": satisfied, "1": notYet, "after:1": satisfied, "singleton": notYet, "aftercorr:1": satisfied,
		"afterok:1_0:1_1": never, "afterok:1_0,2": never, "afterany:1_1": satisfied, "afternotok:1_0": never,
		"afterok:1_1?afterok:1_2": notYet, "afterok:1_0,afternotok:1_1": satisfied,
	} {
		d, err := q.readDependency(text)
		if got := d.check(new(queuedJob), false); got != want || err != nil {
			t.Errorf("dependency %q: verdict %d, %v; want %d", text, got, err, want)
		}
	}
}
