package runner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// An endedRun is a run for which "zorilla attach" fetches results.
type endedRun struct {
	t     *testing.T
	state *record.State
	info  record.RunInfo
	out   *record.Out
}

func newEndedRun(t *testing.T, events ...record.WorkerChanged) *endedRun {
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := state.Create(record.Header{Run: "aaaaaaaa", Out: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		err = errors.Join(err, dir.Journal.Write(record.Event{Data: e}))
	}
	if err := errors.Join(err, dir.Close()); err != nil {
		t.Fatal(err)
	}

	info, err := state.Run(dir.Name)
	if err != nil {
		t.Fatal(err)
	}
	out, err := record.LockOut(info.Header.Out, 0o022)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Close() })
	return &endedRun{t, state, info, out}
}

// write creates files below dir. It maps their slash-separated paths to their contents.
func (r *endedRun) write(dir string, files map[string]string) {
	r.t.Helper()
	for name, content := range files {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			r.t.Fatal(err)
		}
	}
}

// fetch places a download with the given files. Earlier is nil unless the run is a sweep.
func (r *endedRun) fetch(earlier *workload.Earlier, files map[string]string) {
	r.t.Helper()
	dir, err := os.MkdirTemp(r.out.Path, "fetched-")
	if err != nil {
		r.t.Fatal(err)
	}
	r.write(dir, files)

	p := placement{
		state:    r.state,
		run:      r.info,
		producer: r.info.Header.Run,
		fetched:  []*cleanup.Download{{Host: "a", Dir: dir}},
		report:   func(inplace.Line) {},
	}
	if _, _, err := p.place(r.t.Context(), results.Placer{Out: r.out}, earlier); err != nil {
		r.t.Fatal(err)
	}
}

func (r *endedRun) want(name, content string) {
	r.t.Helper()
	if got, err := r.out.Root.ReadFile(name); string(got) != content {
		r.t.Errorf("%s has %q, want %q; error %v", name, got, content, err)
	}
}

func TestAttachKeepsDeliveredWorker(t *testing.T) {
	done := record.WorkerChanged{Attempt: 1, State: record.WorkerDone, Exit: new(0)}
	parked := done
	parked.Undelivered = &record.Undelivered{}

	for name, tt := range map[string]struct {
		events []record.WorkerChanged
		want   string
	}{
		"delivered":        {[]record.WorkerChanged{done}, "old"},
		"left at its site": {[]record.WorkerChanged{parked}, "new"},
		"running":          {[]record.WorkerChanged{{Attempt: 1, State: record.WorkerRunning}}, "new"},
		"in a later pass":  {[]record.WorkerChanged{done, {Attempt: 2, State: record.WorkerGranted}}, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newEndedRun(t, tt.events...)
			r.write(r.out.Path, map[string]string{"worker-0/result": "old"})

			r.fetch(nil, map[string]string{"finished-worker-0-2/result": "new"})
			r.want("worker-0/result", tt.want)

			r.fetch(nil, map[string]string{"finished-worker-0-99/result": "forged", "finished-worker-0-99/extra": "forged"})
			r.want("worker-0/result", tt.want)
			r.want("worker-0/extra", "")
		})
	}
}

func TestAttachKeepsDeliveredTask(t *testing.T) {
	r := newEndedRun(t)
	earlier := &workload.Earlier{Sweep: &tasks.Sweep{Numbers: []int{1}}}
	for _, content := range []string{"first", "forged"} {
		r.fetch(earlier, map[string]string{
			"parked-1/tasks.jsonl":   `{"Number": 1}`,
			"parked-1/task-1/result": content,
		})
		r.want("task-1/result", "first")
	}
}
