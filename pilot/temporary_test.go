//go:build linux

package pilot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor"
)

// Temporary files of workers lie where they are removed, also those of a worker that is
// killed, and a path there has room for the name of a socket.
func TestTemporaryFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b, _ := w.queued()
	place, err := os.MkdirTemp("/tmp", "z") //nolint:usetesting // the path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(place) })
	b.Scratch = place
	p := w.run(w.carry(b, "GAT_JOB=1", "GAT_CORES=1", "TMP=/elsewhere"))
	w.submit(1, `f=$(mktemp) && mkdir "$TMPDIR/dir" && ls "$f" && echo "$TMP" && echo "$XDG_RUNTIME_DIR"; kill -9 $$`)
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome == job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	said := strings.Fields(w.read("worker-0/stdout"))
	if len(said) != 3 || filepath.Dir(said[0]) != said[1] || said[2] != said[1] || !strings.HasPrefix(said[0], place+"/") || len(said[1]) > executor.MaxTemporary {
		t.Errorf("the worker said %q, want a temporary file in %s", said, place)
	}
	if said := p.end(patience); p.err != nil {
		t.Errorf("the pilot ended with %v: %s", p.err, said)
	}
	if left := names(t, place); len(left) > 0 {
		t.Errorf("there is left %q", left)
	}
}

// What a worker leaves in the host's shared memory, where we remove nothing, is told.
func TestSharedMemoryTold(t *testing.T) {
	t.Parallel()
	f, err := os.CreateTemp("/dev/shm", "test-")
	if err != nil {
		t.Skip(err)
	}
	f.Close()
	os.Remove(f.Name()) // only the name is wanted
	defer os.Remove(f.Name())
	w := newWorld(t)
	b, _ := w.queued()
	p := w.run(w.carry(b, "GAT_JOB=1", "GAT_CORES=1"))
	w.submit(1, "echo x >"+f.Name())
	e := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Exited })
	if told := strings.Join(e.Result.Warnings, "\n"); !strings.Contains(told, "rm "+f.Name()) {
		t.Errorf("the user is told %q, not of %s", told, f.Name())
	}
	p.end(patience)
}
