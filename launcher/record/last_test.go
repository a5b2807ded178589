package record

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLastWithoutLinks(t *testing.T) {
	dir := t.TempDir()
	onlyText := []pointer{func(string, string) error { return os.ErrPermission }, pointers(0)[2]}
	for _, run := range []string{"aaaaaaaa", "bbbbbbbb"} {
		out := &Out{Path: filepath.Join(dir, RunsDir, run)}
		pointLast(dir, out.Path, onlyText)
		if got := LastTarget(dir); got != out.Path || out.LastAsText() == "" {
			t.Errorf("got %q, want a text file that leads to %s", got, out.Path)
		}
	}

	last := filepath.Join(dir, LastOut)
	if err := os.WriteFile(last, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	pointLast(dir, filepath.Join(dir, RunsDir, "cccccccc"), pointers(0))
	if text, _ := os.ReadFile(last); string(text) != "mine" {
		t.Errorf("the user's file now has %q", text)
	}
}
