//go:build linux

package executor

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// A later batch gets a kept input without a download, although the first task has overwritten its own copy.
func TestKeptInputs(t *testing.T) {
	content := strings.Repeat(rand.Text(), 4000)
	program := wire.Program{Runtime: "command", Argv: []string{"sh", "-c", "test $(wc -c < ref) = " + strconv.Itoa(len(content)) + " && echo > ref"}}
	s := newSweep(t, 1, nil, program, &sweep.Task{Number: 1}, &sweep.Task{Number: 2})

	for index := range 2 {
		src := filepath.Join(t.TempDir(), "ref")
		if err := os.WriteFile(src, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		inputs := []staging.Input{{Src: src, Dst: strconv.Itoa(index) + "/ref"}, {Src: src, Dst: sweep.KeptDir + "/id/ref"}}
		set, err := staging.Build(t.Context(), inputs, staging.BuildOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.library.Add(s.job, set)
		if index > 0 { // a download would now fail
			if err := os.Remove(src); err != nil {
				t.Fatal(err)
			}
		}

		name := set.Name()
		b := wire.Batch{Seq: uint64(index + 1), Attempt: 1, Root: name.Root, Times: name.Times, Ranges: []wire.Range{{First: uint32(index), Count: 1}}}
		s.x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{TaskBatches: []core.TaskBatch{{Job: s.job, Batch: b}}}})
		if ends, _ := s.awaitEnds(1); ends[0].Exit.Reason != wire.ExitProgram || ends[0].Exit.Code != 0 {
			t.Fatalf("task %d ended with %+v", index, ends[0].Exit)
		}
	}
}

func TestKeptInputsAreLimited(t *testing.T) {
	k := keptInputs{dir: t.TempDir()}
	for _, name := range []string{"a", "b", "a", "c"} {
		batch := t.TempDir()
		dir := filepath.Join(batch, sweep.KeptDir, name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "ref"), make([]byte, 100), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := k.adopt(batch, 700); err != nil {
			t.Fatal(err)
		}
	}

	list, err := os.ReadDir(filepath.Join(k.dir, sweep.KeptDir))
	if err != nil || len(list) != 2 || list[0].Name() != "a" || list[1].Name() != "c" {
		t.Errorf("got the copies %v and the error %v, want a and c", list, err)
	}
}
