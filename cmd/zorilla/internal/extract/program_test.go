package extract_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/extract"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestRun(t *testing.T) {
	skip.UnlessShell(t)
	skip.UnlessSymlinks(t)
	out := t.TempDir()
	var list []tasks.Extraction
	for task := 1; task <= 8; task++ {
		list = append(list, tasks.Extraction{Task: task})
	}
	for task := 1; task <= 6; task++ {
		if err := os.Mkdir(filepath.Join(out, tasks.Name(task)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("task-1", filepath.Join(out, "task-8")); err != nil {
		t.Fatal(err)
	}

	// Tasks 1 and 2 meet at a named pipe, so they end only if they run at once.
	const script = `case $ZORILLA_TASK in
		1) mkfifo "$1/pipe"; echo '{"n": 1}' >"$1/pipe"; echo '{"n": 0}' ;;
		2) until [ -p "$1/../task-1/pipe" ]; do :; done; cat "$1/../task-1/pipe" ;;
		3|4) head -c 100000 /dev/zero >&2; printf '\nbad %s\n' "$1/file" >&2; echo '{"n": 3}'; exit 7 ;;
		5) exec yes ;;
		6) [ "$PWD" = "$1" ] || echo '{"n": 6}' ;;
	esac`
	p := extract.Program{Path: "/bin/sh", Argv: []string{"sh", "-c", script, "sh"}, Jobs: 2}
	failures := p.Run(t.Context(), out, list)

	for i, want := range []string{`{"n": 0}`, `{"n": 1}`, "", "", "", `{"n": 6}`, "", ""} {
		if list[i].Object != want {
			t.Errorf("task %d has the object %q, want %q", list[i].Task, list[i].Object, want)
		}
	}
	if len(failures) != 3 {
		t.Fatalf("failures: %v, want three", failures)
	}
	if f := failures[0]; !slices.Equal(f.Tasks, []int{3, 4}) || !strings.HasSuffix(f.Err.Error(), "7: bad {}/file") {
		t.Errorf("the failure of tasks 3 and 4: %v", f)
	}
	if f := failures[1]; !errors.Is(f.Err, extract.ErrTooMuch) {
		t.Errorf("the failure of a program with endless output: %v", f)
	}
	if f := failures[2]; !slices.Equal(f.Tasks, []int{7, 8}) || !errors.Is(f.Err, extract.ErrNoDirectory) {
		t.Errorf("the failure of tasks without a directory: %v", f)
	}
}
