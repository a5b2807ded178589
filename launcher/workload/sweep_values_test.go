package workload_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A site sends only the first lines of a list. They must not pass for the whole list.
func TestLongListAtSiteIsRefused(t *testing.T) {
	var site sitefiles.Client = func(q sitefiles.Query) (sitefiles.Reply, error) {
		if len(q.Args) != 2 || q.Args[0] != "/list" {
			return sitefiles.Reply{}, nil
		}
		lines, err := strconv.Atoi(q.Args[1])
		return sitefiles.Reply{Output: []byte("a" + strings.Repeat("\n", lines))}, err
	}
	spec := workload.Spec{Dir: newProject(t), Each: []string{"@lab:/list"}, Command: []string{"echo", "{}"}}
	target := workload.Target{Data: workload.Data{Names: map[string]string{"lab": "lab"}, Files: site}}

	_, err := workload.Resolve(workload.FullSpec{Spec: spec}, target)
	if limit := strconv.Itoa(tasks.MaxFileLines); err == nil || !strings.Contains(err.Error(), limit) {
		t.Errorf("got %v, want an error with the limit %s", err, limit)
	}
}

func TestAbsolutePatternSkipsLinkLoop(t *testing.T) {
	skip.UnlessSymlinks(t)
	data := t.TempDir()
	if err := os.WriteFile(filepath.Join(data, "a.fq"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(".", filepath.Join(data, "all")); err != nil {
		t.Fatal(err)
	}

	spec := workload.Spec{Dir: newProject(t), Each: []string{filepath.Join(data, "**", "*.fq")}, Command: []string{"echo", "{}"}}
	if got := resolve(t, spec, workload.Target{}).Sweep.Count(); got != 1 {
		t.Errorf("got %d tasks for one file", got)
	}
}

// Only in a file of commands is a line such as "#x" surely a comment.
func TestListLineWithHash(t *testing.T) {
	dir := newProject(t)
	if err := os.WriteFile(filepath.Join(dir, "list"), []byte("true\n#x\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		spec  workload.Spec
		tasks int // 0 for a refusal
	}{
		{workload.Spec{Command: []string{"echo", "{}"}}, 0},
		{workload.Spec{Command: []string{"echo", "{}"}, AsData: true}, 2},
		{workload.Spec{Command: []string{"sh", "-c", "{}"}}, 1},
	} {
		c.spec.Dir = dir
		c.spec.Each = []string{"@list"}
		job, err := workload.Resolve(workload.FullSpec{Spec: c.spec}, workload.Target{})
		got := 0
		if err == nil {
			got = job.Sweep.Count()
		}
		if got != c.tasks {
			t.Errorf("%q, AsData %t: got %d tasks and %v, want %d", c.spec.Command, c.spec.AsData, got, err, c.tasks)
		}
	}
}
