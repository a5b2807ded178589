package runner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// An endedRun is a run for which "zorilla attach" fetches results.
type endedRun struct {
	t     *testing.T
	state *record.State
	info  record.RunInfo
	out   string
	disk  *disktest.Disk
}

// newEndedRun returns a run with the given events. Earlier is nil unless the run is a sweep.
func newEndedRun(t *testing.T, earlier *workload.Earlier, events ...record.WorkerChanged) *endedRun {
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	out := t.TempDir()
	dir, err := state.Create(record.Header{Run: "aaaaaaaa", Out: out})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		err = errors.Join(err, dir.Journal.Write(record.Event{Data: e}))
	}
	request := workload.Request{Spec: workload.FullSpec{Earlier: earlier}}
	if err := errors.Join(err, request.Save(dir.Path), dir.Close()); err != nil {
		t.Fatal(err)
	}

	info, err := state.Run(dir.Name)
	if err != nil {
		t.Fatal(err)
	}
	return &endedRun{t, state, info, out, disktest.New(t, out)}
}

// download creates a download with the given files, and returns its directory.
func (r *endedRun) download(files map[string]string) string {
	dir, err := os.MkdirTemp(r.out, "fetched-")
	if err != nil {
		r.t.Fatal(err)
	}
	disktest.Write(r.t, dir, files)
	return dir
}

// place places the results of a download.
func (r *endedRun) place(dir string) error {
	p := placement{
		access:   cleanup.Options{Access: sites.Access{System: r.disk}},
		state:    r.state,
		run:      r.info,
		producer: r.info.Header.Run,
		fetched:  []*cleanup.Download{{Host: "a", Dir: dir}},
		report:   func(inplace.Line) {},
	}
	return p.placeAll(r.t.Context(), true)
}

// fetch places a download with the given files.
func (r *endedRun) fetch(files map[string]string) {
	r.t.Helper()
	if err := r.place(r.download(files)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *endedRun) want(name, content string) {
	r.t.Helper()
	if got := disktest.Read(r.out, name); got != content {
		r.t.Errorf("%s has %q, want %q", name, got, content)
	}
}

// A download is the only copy of a worker's results, until they are synced at their final path.
func TestAttachSyncsWorkerBeforeRemoval(t *testing.T) {
	disktest.EachFailure(t, func(t *testing.T, n int) *disktest.Disk {
		const original = "finished-worker-0-1/result"
		r := newEndedRun(t, nil)
		dir := r.download(map[string]string{original: "result"})
		r.disk.FailAt(n)
		err := r.place(dir)

		if r.disk.HasFailed() {
			if !errors.Is(err, disktest.ErrSync) || disktest.Read(dir, original) == "" {
				t.Fatalf("got the error %v, want that of the sync and no removal", err)
			}
			err = r.place(dir)
		}
		if got := disktest.Read(r.disk.Synced(), "worker-0/result"); got != "result" || err != nil {
			t.Errorf("the synced result is %q; error %v", got, err)
		}
		return r.disk
	})
}

func TestAttachKeepsUnplacedWorker(t *testing.T) {
	const original = "finished-worker-0-1/result"
	r := newEndedRun(t, nil)
	disktest.Write(t, r.out, map[string]string{"worker-0": "a file in place of the directory"})
	dir := r.download(map[string]string{original: "result"})
	if err := r.place(dir); err == nil || disktest.Read(dir, original) == "" {
		t.Errorf("got the error %v, want a failure and no removal", err)
	}
}

func TestAttachIgnoresOlderAttempt(t *testing.T) {
	r := newEndedRun(t, nil, record.WorkerChanged{Attempt: 2, State: record.WorkerRunning})
	r.fetch(map[string]string{"finished-worker-0-1/result": "older"})
	r.want("worker-0/result", "")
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
			r := newEndedRun(t, nil, tt.events...)
			disktest.Write(t, r.out, map[string]string{"worker-0/result": "old"})

			r.fetch(map[string]string{"finished-worker-0-2/result": "new"})
			r.want("worker-0/result", tt.want)

			r.fetch(map[string]string{"finished-worker-0-99/result": "forged", "finished-worker-0-99/extra": "forged"})
			r.want("worker-0/result", tt.want)
			r.want("worker-0/extra", "")
		})
	}
}

func TestAttachKeepsDeliveredTask(t *testing.T) {
	r := newEndedRun(t, &workload.Earlier{Sweep: &tasks.Sweep{Numbers: []int{1}}})
	for _, content := range []string{"first", "forged"} {
		r.fetch(map[string]string{
			"parked-1/tasks.jsonl":   `{"Number": 1}`,
			"parked-1/task-1/result": content,
		})
		r.want("task-1/result", "first")
	}
}
