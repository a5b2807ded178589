package executor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// A slot's temporary directory is empty for the next worker, even if the previous one removed it or
// changed its mode.
func TestTempDirsCleared(t *testing.T) {
	t.Parallel()
	skip.UnlessUnix(t, "/tmp and file modes")
	dir, err := os.MkdirTemp("/tmp", "z") //nolint:usetesting // the path must be short
	if err != nil {
		t.Fatal(err)
	}
	temps := tempDirs{dir}
	defer temps.close()
	if path, err := (tempDirs{strings.Repeat("/long", 20)}).take(0, false); path != "" || err != nil {
		t.Errorf("too long for sockets: got %q, %v", path, err)
	}
	for _, leave := range []func(path string) error{
		func(string) error { return nil },
		func(path string) error { return os.WriteFile(filepath.Join(path, "file"), nil, 0) },
		os.Remove,
		func(path string) error { return os.Chmod(path, 0) },
		func(string) error { return nil },
	} {
		path, err := temps.take(0, false)
		if err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(path); err != nil || len(left) > 0 {
			t.Errorf("the temporary directory contains %v, %v; want it empty", left, err)
		}
		if err := leave(path); err != nil {
			t.Fatal(err)
		}
		if err := temps.clear(0); err != nil {
			t.Error(err)
		}
	}
}
