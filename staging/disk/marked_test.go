package disk_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

func TestMarks(t *testing.T) {
	const present = 2
	for name, c := range map[string]struct {
		content string
		version int // 0 for no mark
	}{
		"empty":            {"", 0},
		"no mark":          {"some data that is longer than any mark", 0},
		"mark in the data": {string(stored.Mark(nil, 9)) + "x", 0},
		"older":            {"data", 1},
		"present":          {string(stored.Mark(nil, 9)), present},
		"newer":            {"data", 1000},
	} {
		data := []byte(c.content)
		if c.version > 0 {
			data = stored.Mark(data, c.version)
		}
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}

		content, readErr := disk.ReadMarked(path, present)
		f, version, openErr := disk.OpenMarked(path, present)
		f.Close()
		if c.version > present {
			if !errors.Is(readErr, stored.ErrNewer) || !errors.Is(openErr, stored.ErrNewer) {
				t.Errorf("%s: got the errors %v and %v, want ErrNewer", name, readErr, openErr)
			}
			continue
		}
		if err := errors.Join(readErr, openErr); err != nil || string(content) != c.content || version != c.version {
			t.Errorf("%s: got %q in version %d and %v, want %q in version %d", name, content, version, err, c.content, c.version)
		}
	}
}
