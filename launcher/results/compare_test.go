package results_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// newVersion returns a task's result. The key "packed" is its packed stdout, and content that begins with
// "->" is the target of a link.
func newVersion(t *testing.T, files map[string]string) results.Version {
	v := results.Version{Dir: filepath.Join(t.TempDir(), "task")}
	for name, content := range files {
		if name == "packed" {
			v.Packed.Stdout = []byte(content)
			continue
		}
		path := filepath.Join(v.Dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		var err error
		if target, ok := strings.CutPrefix(content, "->"); ok {
			err = os.Symlink(target, path)
		} else {
			err = os.WriteFile(path, []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return v
}

func TestFirstDifference(t *testing.T) {
	skip.UnlessSymlinks(t)
	type files = map[string]string
	long := strings.Repeat("x", 128<<10)
	for name, c := range map[string]struct {
		a, b files
		want string
	}{
		"nothing":        {nil, files{"stdout": ""}, ""},
		"same":           {files{"stdout": "1", "stderr": "a", "d/f": long}, files{"packed": "1", "stderr": "b", "d/f": long}, ""},
		"stdout first":   {files{"packed": "1", "a": "1"}, files{"packed": "2", "a": "2"}, "stdout"},
		"late byte":      {files{"f": long + "1"}, files{"f": long + "2"}, "f"},
		"longer":         {files{"f": long}, files{"f": long + "1"}, "f"},
		"missing":        {files{"a": "", "b": ""}, files{"b": ""}, "a"},
		"nested stderr":  {files{"d/stderr": "1"}, files{"d/stderr": "2"}, filepath.Join("d", "stderr")},
		"link for file":  {files{"a": "1", "b": "1"}, files{"a": "1", "b": "->a"}, "b"},
		"link to stdout": {files{"a": "1", "stdout": "1"}, files{"a": "1", "stdout": "->a"}, "stdout"},
		"link target":    {files{"a": "->x"}, files{"a": "->y"}, "a"},
	} {
		a, b := newVersion(t, c.a), newVersion(t, c.b)
		for _, pair := range [][2]results.Version{{a, b}, {b, a}} {
			if got, err := results.FirstDifference(pair[0], pair[1]); got != c.want || err != nil {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
			}
		}
	}
}

// A task of a large sweep may have no directory. Its output is set aside as files.
func TestSetAsidePackedOutput(t *testing.T) {
	out := t.TempDir()
	d, err := results.Open(out, &tasks.Sweep{Numbers: []int{7}}, 0o22)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.AddOutputs((&sweep.Output{Attempt: 1, Stdout: []byte("42")}).Append(nil)); err != nil {
		t.Fatal(err)
	}
	kept, err := d.SetAside(0, "guest-1")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(out, kept, "stdout")); string(got) != "42" {
		t.Errorf("%s has the stdout %q, want 42: %v", kept, got, err)
	}
}
