package e2e

import (
	_ "embed"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

//go:embed image.sh
var imageScript string

// DebianImage returns the path of an image with this machine's release of Debian, Python and Open MPI, in
// the format of "docker save". The image is cached for later tests.
func DebianImage(t testing.TB) string {
	t.Helper()
	testbed.Require(t, "mmdebstrap")
	return filepath.Join(testbed.Cached(t, "debian-image", imageScript), "image.tar")
}
