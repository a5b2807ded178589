package hub

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestStashNeedsPrivateDirectory(t *testing.T) {
	for mode, want := range map[os.FileMode]int{0o700: 1, 0o777: 0} {
		dir := t.TempDir()
		bundle := filepath.Join(dir, stashPrefix+"1")
		err := errors.Join(os.Mkdir(bundle, 0o700), os.WriteFile(filepath.Join(bundle, stashRecord), nil, 0o600), os.Chmod(dir, mode))
		if err != nil {
			t.Fatal(err)
		}

		if got := newStashRecords(dir, make(map[string]bool)); len(got) != want {
			t.Errorf("mode %v: got the records %v, want %d", mode, got, want)
		}
	}
}
