//go:build linux

package executor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/store"
)

var inputTime = time.Unix(1_500_000_000, 0)

// batchWith returns a batch of the first tasks, whose file set has the given files.
func (s *sweepTest) batchWith(tasks int, files map[string]string) *wire.Batch {
	s.Helper()
	src := s.TempDir()
	for name, text := range files {
		path := filepath.Join(src, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700), os.Chtimes(path, inputTime, inputTime))
		if err != nil {
			s.Fatal(err)
		}
	}
	set, err := staging.Build(s.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{})
	if err != nil {
		s.Fatal(err)
	}
	s.library.Add(s.job, set)
	return &wire.Batch{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: uint32(tasks)}}, Root: set.Name().Root, Times: set.Name().Times}
}

// A task cannot tell whether its inputs have waited in memory or on the disk.
func TestTaskInputsInMemoryAndOnDisk(t *testing.T) {
	for name, padding := range map[string]int{"memory": 1, "disk": store.SmallFile + 1} {
		t.Run(name, func(t *testing.T) {
			s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}},
				taskWithArgs("stat -c '%a %Y' in/a; cat in/a"),
				taskWithArgs("ls in; touch -r in/b ref; printf X 1<>in/b; touch -r ref in/b; rm ref"),
				taskWithArgs("echo refused"))
			b := s.batchWith(3, map[string]string{"0/in/a": "a", "0/pad": strings.Repeat("x", padding), "1/in/b": "b", "2/" + sweep.RefusalName: "why"})
			s.x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{TaskBatches: []core.TaskBatch{{Job: s.job, Batch: *b}}}})

			ends, places := s.awaitEnds(3)
			if got, want := exits(ends), "0:exited:0 1:exited:0 2:exited:3"; got != want {
				t.Errorf("tasks ended as %s, want %s", got, want)
			}
			for i, want := range []map[string]string{
				{"stdout": "700 1500000000\na", "stderr": ""},
				{"stdout": "b\n", "stderr": "", "in/b": "X"},
			} {
				if d := gocmp.Diff(want, readTree(t, places[uint32(i)])); d != "" {
					t.Errorf("result files of task %d (-want +got):\n%s", i, d)
				}
			}
		})
	}
}

func TestTaskInputsInMemoryAreLimited(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"true"}}, &sweep.Task{})
	ts := s.x.tasks[s.job]
	b := s.batchWith(1, map[string]string{"0/a": strings.Repeat("x", 10_000)})
	ts.inputMemory.TryAcquire(maxInputMemory - 15_000)

	fetch := func(wantsDisk bool) *taskInputs {
		t.Helper()
		in := ts.fetchInputs(b, []wire.NodeID{{1}})
		<-in.fetched
		_, err := os.Stat(filepath.Join(in.dir, downloadName))
		if in.err != nil || (err == nil) != wantsDisk {
			t.Fatalf("the fetch returned %v, and Stat of its directory %v; want a directory: %t", in.err, err, wantsDisk)
		}

		marker, err := os.Stat(in.marker.path)
		if err != nil || !marker.ModTime().Equal(inputTime) {
			t.Errorf("the marker is %v (error %v), want one with the time of the input", marker, err)
		}
		return in
	}
	first := fetch(false)
	fetch(true)
	first.release(ts.results.log)
	fetch(false)
}
