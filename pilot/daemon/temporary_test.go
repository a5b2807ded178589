//go:build linux

package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor"
)

// A worker's temporary files are removed even if the worker is killed. Their directory's path is short
// enough for Unix sockets.
func TestTemporaryFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, _ := w.batchBoot()
	place, err := os.MkdirTemp("/tmp", "z") //nolint:usetesting // the path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(place) })
	b.Scratch = place
	p := w.run(w.unpackJob(b, "GAT_JOB=1", "GAT_CORES=1", "TMP=/elsewhere"))
	w.submit(1, `f=$(mktemp) && mkdir "$TMPDIR/dir" && ls "$f" && echo "$TMP" && echo "$XDG_RUNTIME_DIR"; kill -9 $$`)
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome == job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	output := strings.Fields(w.read("worker-0/stdout"))
	if len(output) != 3 || filepath.Dir(output[0]) != output[1] || output[2] != output[1] || !strings.HasPrefix(output[0], place+"/") || len(output[1]) > executor.MaxTemporary {
		t.Errorf("the worker printed %q, want a temporary file in %s", output, place)
	}
	if output := p.waitExit(testTimeout); p.err != nil {
		t.Errorf("the pilot ended with %v: %s", p.err, output)
	}
	if left := names(t, place); len(left) > 0 {
		t.Errorf("files remain: %q", left)
	}
}

// The pilot warns about files that a worker leaves in /dev/shm.
func TestSharedMemoryWarning(t *testing.T) {
	t.Parallel()
	f, err := os.CreateTemp("/dev/shm", "test-")
	if err != nil {
		t.Skip(err)
	}
	f.Close()
	os.Remove(f.Name()) // only the unique name is needed
	defer os.Remove(f.Name())
	w := newWorld(t)
	b, _ := w.batchBoot()
	p := w.run(w.unpackJob(b, "GAT_JOB=1", "GAT_CORES=1"))
	w.submit(1, "echo x >"+f.Name())
	e := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Exited })
	if warnings := strings.Join(e.Result.Warnings, "\n"); !strings.Contains(warnings, "rm "+f.Name()) {
		t.Errorf("the warnings %q do not name %s", warnings, f.Name())
	}
	p.waitExit(testTimeout)
}
