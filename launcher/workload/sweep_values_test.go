package workload

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestUntrustedListNamesNoOutsideFile(t *testing.T) {
	dir := project.Real(t.TempDir())
	trusted, untrusted := valueReader{dir: dir}, valueReader{dir: dir, boundary: project.Boundary{Dir: dir}}
	for list, allowed := range map[string]bool{"a\nsub/b\n": true, "a\n../b\n": false, "/etc/passwd": false} {
		if err := os.WriteFile(filepath.Join(dir, "list"), []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := trusted.checkList("list", []byte(list)); err != nil {
			t.Errorf("trusted list %q: %v", list, err)
		}
		if err := untrusted.checkList("list", []byte(list)); (err == nil) != allowed {
			t.Errorf("untrusted list %q: got the error %v, want allowed = %v", list, err, allowed)
		}
	}
}
