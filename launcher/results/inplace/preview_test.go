//go:build unix

package inplace_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPreview(t *testing.T) {
	r := begin(t, files{"old": "old", "edited": "old", "both": "old"}, files{
		"task-1/d/log": "1", "task-1/old": "new", "task-1/edited": "new", "task-1/later": "new", "task-1/both": "1", "task-2/both": "2",
		"task-1/run.sh": "x", "task-1/.git/config": "x", "task-1/lost": "x",
	})
	files{"edited": "mine"}.write(t, r.root)
	v := r.Preview()
	v.Show("task-1", strings.Fields("d/log old edited later both run.sh .git/config lost"))
	wantFiles(t, r.root, files{"d/log": "1", "old": "new", "edited": "mine", "later": "new", "both": "1", "lost": "x"})

	files{"later": "my own"}.write(t, r.root)
	for _, name := range []string{"lost", "later", "old"} {
		must(t, os.Remove(filepath.Join(r.Out, "task-1", name)))
	}
	files{"task-1/later": "newer", "task-1/old": "newer"}.write(t, r.Out)
	v.Show("task-1", []string{"lost", "later", "old"})
	v.Show("task-2", []string{"both"})
	wantFiles(t, r.root, files{"d/log": "1", "old": "newer", "edited": "mine", "later": "my own", "both": "old"})

	must(t, v.Close())
	wantFiles(t, r.root, files{"old": "old", "edited": "mine", "later": "my own", "both": "old"})
	must(t, r.Put(nil, r.report))
	wantFiles(t, filepath.Join(r.Out, "replaced"), files{"old": "old"})
}

// A launcher is killed during a preview. Put still applies the results.
func TestPreviewOfKilledLauncher(t *testing.T) {
	r := begin(t, files{"old": "old"}, files{"task-1/log": "1", "task-1/old": "new", "task-1/edited": "new"})
	r.Preview().Show("task-1", strings.Fields("log old edited"))
	for _, name := range []string{"log", "old", "edited"} {
		must(t, os.Remove(filepath.Join(r.Out, "task-1", name)))
	}
	files{"edited": "my own"}.write(t, r.root)
	files{"task-1/log": "1 2", "task-1/old": "newer"}.write(t, r.Out)
	must(t, r.Put(nil, r.report))
	wantFiles(t, r.root, files{"log": "1 2", "old": "newer", "edited": "my own"})
	wantFiles(t, filepath.Join(r.Out, "replaced"), files{"old": "old"})
}
