package stamp_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/stamp"
)

func TestDirectory(t *testing.T) {
	then := time.Unix(1e9, 0)
	write := func(file, text string, at time.Time) error {
		return errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644), os.Chtimes(file, at, at))
	}
	for name, c := range map[string]struct {
		change func(file string) error
		same   bool
	}{
		"a copy":  {func(file string) error { return errors.Join(os.Remove(file), write(file, "abc", then)) }, true},
		"size":    {func(file string) error { return write(file, "abcd", then) }, false},
		"time":    {func(file string) error { return write(file, "xyz", then.Add(time.Minute)) }, false},
		"missing": {os.Remove, false},
		"renamed": {func(file string) error { return os.Rename(file, file+"2") }, false},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "a", "b", "file")
		err := write(file, "abc", then)
		before, beforeErr := stamp.Of(t.Context(), dir, false)
		changeErr := c.change(file)
		after, afterErr := stamp.Of(t.Context(), dir, false)
		if err := errors.Join(err, beforeErr, changeErr, afterErr); err != nil {
			t.Fatal(err)
		}
		if same := before.Digest == after.Digest; same != c.same {
			t.Errorf("%s: the stamps are equal: %v, want %v", name, same, c.same)
		}
	}
}
