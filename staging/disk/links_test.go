//go:build unix

package disk_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

func TestHasLinkIn(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-ec", `mkdir -p job/a/b job/plain own
		ln -s a/b job/scripts; ln -s "$0/job/scripts" own/through; ln -s ../job own/job; ln -s loop own/loop`, top)
	cmd.Dir = top
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}

	for path, want := range map[string]bool{
		"job/plain/missing":     false,
		"own/job/plain":         false,
		"own/loop":              false,
		"job/scripts":           true,
		"job/scripts/../../own": true,
		"own/through":           true,
		"own/job/scripts/file":  true,
	} {
		if got := disk.HasLinkIn(top+"/"+path, top+"/job"); got != want {
			t.Errorf("%s: got %v, want %v", path, got, want)
		}
	}
}
