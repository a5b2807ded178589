//go:build unix

package inplace

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// These operations handle races and file systems that a test cannot arrange through [Run.Put].
func TestFileOperationsLoseNoData(t *testing.T) {
	unchanged := map[string]string{"a": "first", "b": "second"}
	for name, c := range map[string]struct {
		do   func() error
		err  error
		want map[string]string
	}{
		"exchange in steps":            {func() error { return exchangeInSteps("a", "b") }, nil, map[string]string{"a": "second", "b": "first"}},
		"exchange with a missing file": {func() error { return exchangeInSteps("missing", "b") }, fs.ErrNotExist, unchanged},
		"create over a file":           {func() error { return create("a", "b", "part") }, fs.ErrExist, unchanged},
		"copy over a file":             {func() error { return duplicate("a", "b") }, fs.ErrExist, unchanged},
		"move to a missing directory":  {func() error { return move("a", filepath.Join("missing", "a")) }, fs.ErrNotExist, unchanged},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for file, text := range unchanged {
				os.WriteFile(file, []byte(text), 0o600)
			}

			if err := c.do(); !errors.Is(err, c.err) {
				t.Errorf("got %v, want %v", err, c.err)
			}

			got := make(map[string]string)
			entries, _ := os.ReadDir(".")
			for _, e := range entries {
				text, _ := os.ReadFile(e.Name())
				got[e.Name()] = string(text)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("files (-want +got):\n%s", diff)
			}
		})
	}
}
