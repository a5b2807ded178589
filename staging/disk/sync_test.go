package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// taskDirs creates directories with three files each, and returns their paths.
func taskDirs(t *testing.T, count int) (paths []string) {
	out := t.TempDir()
	for i := range count {
		dir := filepath.Join(out, fmt.Sprint("task-", i))
		err := os.Mkdir(dir, 0o700)
		for _, name := range []string{"stdout", "stderr", "result"} {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, dir)
	}
	return paths
}

// A callLog has one letter for each flush.
type callLog []string

func (l *callLog) call(letter string) func(*os.File) error {
	return func(*os.File) error {
		*l = append(*l, letter)
		return nil
	}
}

func TestFlushesOfABatch(t *testing.T) {
	var log callLog
	linux := flusher{file: log.call("f"), fileSystem: log.call("S")}
	macOS := flusher{file: log.call("f"), drive: log.call("D")}
	windows := flusher{file: log.call("f"), needsWriting: true}
	for _, tt := range []struct {
		system string
		flusher
		tasks int
		want  string
	}{
		{"Linux", linux, 2, strings.Repeat("f", 2*4+1)},
		{"Linux", linux, 20, "S"},
		{"macOS", macOS, 20, strings.Repeat("f", 20*4+1) + "D"},
		{"Windows", windows, 20, strings.Repeat("f", 20*3)},
	} {
		log = nil
		err := tt.syncTrees(append(taskDirs(t, tt.tasks), filepath.Join(t.TempDir(), "gone", "file")))
		if got := strings.Join(log, ""); got != tt.want || err != nil {
			t.Errorf("%s, %d tasks: got the calls %s, %v; want %s", tt.system, tt.tasks, got, err, tt.want)
		}
	}
}

func TestUnreadableFileInABatch(t *testing.T) {
	var log callLog
	file := func(f *os.File) error {
		if filepath.Base(f.Name()) == "result" { // the first name in each directory
			return os.ErrPermission
		}
		return log.call("f")(f)
	}
	for want, s := range map[string]flusher{
		"S":     {file: file, fileSystem: log.call("S")},
		"ffffD": {file: file, drive: log.call("D")},
	} {
		log = nil
		err := s.syncTrees(taskDirs(t, 1))
		if got := strings.Join(log, ""); got != want || err != nil {
			t.Errorf("got the calls %s, %v; want %s", got, err, want)
		}
	}
}

func TestReadOnlyFileIsFlushedThroughAWritableHandle(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, nil, 0o444); err != nil {
		t.Fatal(err)
	}
	write := func(f *os.File) error {
		_, err := f.WriteString("x")
		return err
	}

	if err := (flusher{file: write, needsWriting: true}).syncTrees([]string{path}); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Size() != 1 || info.Mode()&0o200 != 0 {
		t.Errorf("got %v, %v; want a read-only file that was written once", info, err)
	}
}

func TestFileWithTooLongAPathIsFlushed(t *testing.T) {
	skip.UnlessUnix(t, "the test exceeds PATH_MAX")
	top := t.TempDir()
	root, err := os.OpenRoot(top)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 200)+"/", 21)
	if err := errors.Join(root.MkdirAll(deep, 0o700), root.WriteFile(deep+"last", nil, 0o600)); err != nil {
		t.Skipf("cannot create a deep tree: %v", err)
	}

	var names []string
	note := func(f *os.File) error {
		names = append(names, filepath.Base(f.Name()))
		return nil
	}
	if err := (flusher{file: note}).syncTrees([]string{top}); err != nil || !slices.Contains(names, "last") {
		t.Errorf("flushed %d names, %v; want the innermost file among them", len(names), err)
	}
}
