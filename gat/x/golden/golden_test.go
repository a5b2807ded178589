package golden

import (
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestCheck(t *testing.T) {
	file := filepath.Join(t.TempDir(), "testdata", "messages.golden")
	entries := map[string]string{"empty": "", "one line": "a", "lines": "a\n\n\tb\n"}
	for key, text := range entries {
		if check(file, key, text, false) == nil {
			t.Errorf("%s: a missing entry passed", key)
		}
		if err := check(file, key, text, true); err != nil {
			t.Fatal(err)
		}
	}
	for key, text := range entries {
		if err := check(file, key, text, false); err != nil {
			t.Error(err)
		}
		if check(file, key, text+"\n", false) == nil {
			t.Errorf("%s: a different text passed", key)
		}
	}
}

func TestTempDir(t *testing.T) {
	skip.UnlessUnix(t, "messages are not compared on Windows")
	t.Run("sub/test", func(t *testing.T) {
		if dir := t.TempDir(); tempDir.FindString(dir) != dir {
			t.Errorf("%s would not be replaced", dir)
		}
	})
}
