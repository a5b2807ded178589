package follow

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

func newFollower(t *testing.T, job *workload.Job) (f *Follower, events *[]record.EventData) {
	out := &record.Out{Path: t.TempDir()}
	var err error
	if out.Root, err = os.OpenRoot(out.Path); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Root.Close() })

	events = new([]record.EventData)
	return New(Config{
		Job:   job,
		Units: Units{Name: func(rank uint32) string { return record.WorkerName(int(rank)) }},
		Out:   out,
		Emit:  func(e record.EventData) { *events = append(*events, e) },
	}), events
}

// Of an earlier attempt, only the logs and the output files are kept.
func TestEarlierStartKeepsLogsAndOutputs(t *testing.T) {
	f, events := newFollower(t, &workload.Job{WorkerOptions: wire.WorkerOptions{Checkpoint: []string{"state.csv"}, Outputs: []string{"*.csv"}}})
	root := f.cfg.Out.Root
	dir := f.earlierStartDir(0, 1)
	if err := root.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	kept := map[string]bool{"stdout": true, "step.csv": true, "state.csv": false, "scratch": false}
	for name := range kept {
		if err := root.WriteFile(path.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	f.reportEarlierStart(0, dir, nil)
	for name, want := range kept {
		if _, err := root.Lstat(path.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: got %v, want it kept: %v", name, err, want)
		}
	}
	if len(*events) != 1 {
		t.Errorf("got the events %+v, want one warning", *events)
	}
	if next := f.earlierStartDir(0, 1); next == dir {
		t.Errorf("the directory %s would be used twice", dir)
	}
}

// The answer to a request for a checkpoint can take long. A result that arrives meanwhile stays in its directory.
func TestLateRestartMovesNoResult(t *testing.T) {
	for _, running := range []bool{true, false} {
		f, _ := newFollower(t, new(workload.Job))
		root := f.cfg.Out.Root
		result := "worker-0/result"
		f.Live = results.NewMirrors(results.MirrorConfig{Out: root, Name: f.cfg.Units.Name})
		if err := errors.Join(root.Mkdir(path.Dir(result), 0o700), root.WriteFile(result, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		f.keepEarlierStart(wire.Attempt{Attempt: 2}, func() bool { return running })
		if _, err := root.Lstat(result); (err != nil) != running {
			t.Errorf("the attempt is running: %v, and %s has the error %v", running, result, err)
		}
	}
}

// A job without --live and --checkpoint has no checkpoints to give, and shows a pilot's warning once.
func TestAnswersWithoutFiles(t *testing.T) {
	f, events := newFollower(t, new(workload.Job))
	if err := f.Start(t.Context(), nil); err != nil {
		t.Fatal(err)
	}

	if _, err := f.Answer(t.Context(), wire.Peer{}, new(wire.CheckpointWanted), nil); !errors.Is(err, replica.ErrUnknownAttempt) {
		t.Errorf("got %v, want ErrUnknownAttempt", err)
	}

	for rank := range uint32(2) {
		if _, err := f.Answer(t.Context(), wire.Peer{}, &wire.NewVersion{Of: wire.Attempt{Rank: rank}, Warning: "x"}, nil); err != nil {
			t.Error(err)
		}
	}
	if len(*events) != 1 {
		t.Errorf("got the events %+v, want one warning", *events)
	}
}

// The target of a link that --return matches is a result of the earlier attempt too.
func TestEarlierStartKeepsLinkTargets(t *testing.T) {
	skip.UnlessSymlinks(t)
	f, _ := newFollower(t, &workload.Job{WorkerOptions: wire.WorkerOptions{Checkpoint: []string{"state"}, Outputs: []string{"best"}}})
	root := f.cfg.Out.Root
	dir := f.earlierStartDir(0, 1)
	err := errors.Join(root.MkdirAll(dir, 0o700), root.Symlink("e7", dir+"/best"),
		root.WriteFile(dir+"/e6", nil, 0o600), root.WriteFile(dir+"/e7", nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	f.dropState(dir)
	for name, isKept := range map[string]bool{"best": true, "e6": false} {
		if _, err := root.Stat(path.Join(dir, name)); (err == nil) != isKept {
			t.Errorf("%s: %v, want it kept: %t", name, err, isKept)
		}
	}
}

// A rerun that has nothing to do removes the checkpoints of tasks, but not the files that the user has put beside them.
func TestTidyFinishedSparesOtherFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"task-1", "task-2.old", "task-3.part", "epoch-3.ckpt", "best"} {
		if err := os.MkdirAll(filepath.Join(dir, "checkpoints", name, "state"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()

	TidyFinished(&record.Out{Path: dir, Root: root})
	got, _ := fs.Glob(root.FS(), "checkpoints/*")
	if want := []string{"checkpoints/best", "checkpoints/epoch-3.ckpt"}; !slices.Equal(got, want) {
		t.Errorf("the output directory has %q, want %q", got, want)
	}
}
