package gang

import (
	"context"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// A savingPilot implements [results.Holders] for one pilot, which serves the files that a stopped worker has saved.
type savingPilot struct {
	results.Holders
	files *staging.Set
}

func (p savingPilot) OpenFetch(ctx context.Context, node wire.NodeID) (staging.Stream, error) {
	lookup := func(wire.JobID) (staging.Source, error) { return p.files, nil }
	return staging.LocalRequest(context.WithoutCancel(ctx), lookup).Open(ctx, node) // the stream outlives ctx
}

func (savingPilot) Locate(context.Context, wire.NodeID) (results.Location, error) {
	return results.Location{Role: wire.RolePilot}, nil
}

func (savingPilot) Now() mono.Instant { return mono.At(time.Hour) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// afterStop returns the restarts of a job with "--checkpoint state", its output directory, and the root of the saved
// files. The first attempt of worker 0 was stopped, and has saved files with the given names.
func afterStop(t *testing.T, names ...string) (*restarts, *record.Out, wire.Digest) {
	t.Helper()
	const run = "aaaaaaaa"
	var inputs []staging.Input
	for _, name := range names {
		file := filepath.Join(t.TempDir(), name)
		must(t, os.WriteFile(file, []byte(name), 0o600))
		inputs = append(inputs, staging.Input{Src: file, Dst: name})
	}
	files, err := staging.Build(t.Context(), inputs, staging.BuildOptions{})
	must(t, err)

	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	dir, err := state.Create(record.Header{Run: run, Time: time.Now()})
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	out, err := record.CreateOut("", filepath.Join(t.TempDir(), "out"), run, 0)
	must(t, err)
	t.Cleanup(func() { out.Close() })
	events := record.NewEmitter(run, dir.Journal, nil)
	t.Cleanup(func() { events.Close() })

	log := slog.New(slog.DiscardHandler)
	outputs := results.NewOutputs(results.Config{
		Dir:     dir.Path,
		Out:     out,
		Holders: savingPilot{files: files.Set},
		Library: new(staging.Library),
		Events:  events,
		Log:     log,
	})
	t.Cleanup(outputs.Close)
	t.Cleanup(outputs.RestartFiles.Close)

	job := &workload.Job{Workers: 1, WorkerOptions: wire.WorkerOptions{Checkpoint: []string{"state"}}}
	follower := follow.New(follow.Config{
		Job:      job,
		Units:    workerDirs{job: job}.Units(),
		Out:      out,
		Outputs:  outputs,
		Replicas: replica.New(filepath.Join(t.TempDir(), "chunks")),
		Sites:    func() []*sites.Site { return nil },
		Peers:    func(context.Context) []wire.Peer { return nil },
		Emit:     events.Emit,
		Log:      log,
	})
	must(t, follower.Start(t.Context(), nil))
	t.Cleanup(func() { follower.Close(func() bool { return true }) })

	name := files.Name()
	outputs.Grant(wire.Key{Attempt: 1}, wire.Peer{Site: "das"})
	bundle := wire.WorkerBundle(wire.Attempt{Attempt: 1}, wire.Result{Root: name.Root, Times: name.Times})
	must(t, outputs.Collect(t.Context(), core.Collect{Bundle: bundle, Save: true}))
	return &restarts{saves: outputs.RestartFiles, follower: follower}, out, name.Root
}

// A worker that continues from its checkpoint alone does not write its earlier output again, so the launcher keeps that.
func TestFilesThatStayBehindAreKept(t *testing.T) {
	for name, tt := range map[string]struct {
		saved     []string
		getsFiles bool
		kept      bool
	}{
		"continues from its checkpoint": {[]string{"state", "log"}, false, true},
		"continues with all its files":  {[]string{"state", "log"}, true, false},
		"starts from the beginning":     {[]string{"log"}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, out, root := afterStop(t, tt.saved...)
				var e core.WorkerChanged
				e.Key.Attempt = 2
				if tt.getsFiles {
					e.From.Root = root
				}

				r.selectFiles(e, "das")
				synctest.Wait()
				if _, err := out.Root.Lstat(path.Join(record.ReplacedDir, "worker-0.start-1", "log")); (err == nil) != tt.kept {
					t.Errorf("the log of the first attempt: got %v, want it kept: %t", err, tt.kept)
				}
			})
		})
	}
}
