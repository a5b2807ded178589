package stamp_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/stamp"
	"github.com/zorilla-grid/zorilla/staging/disk"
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

// The results of two sweeps have the same directories, and the sample reaches none of their files.
func TestLargeDirectory(t *testing.T) {
	if !disk.HasChangeTime {
		t.Skip("files have no change time")
	}
	dir := filepath.Join(t.TempDir(), "out")
	create := func(text string) (err error) {
		for i := range 1000 {
			err = errors.Join(err, os.MkdirAll(filepath.Join(dir, strconv.Itoa(i)), 0o755))
		}
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "999", "result"), []byte(text), 0o644))
	}

	err := create("one")
	first, firstErr := stamp.Of(t.Context(), dir, false)
	again, againErr := stamp.Of(t.Context(), dir, false)
	replaceErr := errors.Join(os.RemoveAll(dir), create("another"))
	second, secondErr := stamp.Of(t.Context(), dir, false)
	if err := errors.Join(err, firstErr, againErr, replaceErr, secondErr); err != nil {
		t.Fatal(err)
	}
	if first != again {
		t.Error("the same directory has two stamps")
	}
	if first.Digest == second.Digest {
		t.Error("directories with different files have the same stamp")
	}
}

func TestOwnersOfEntries(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	before, err := stamp.Of(t.Context(), dir, false)
	if err != nil || !before.Owners.IsZero() {
		t.Fatalf("the user's own files: %+v, %v", before, err)
	}

	for _, uid := range []int{43001, 43002} {
		if err := os.Chown(file, uid, -1); err != nil {
			t.Skip("needs root:", err)
		}
		after, err := stamp.Of(t.Context(), dir, false)
		if err != nil || after.Owners == before.Owners {
			t.Errorf("with a file of user %d: %+v, %v", uid, after, err)
		}
		before = after
	}
}
