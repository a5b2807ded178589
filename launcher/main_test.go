//go:build unix

package launcher_test

import (
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// TestMain runs the tests and examples in an empty project, with a home directory of their own.
// The test binary stands in for an installed pilot, so that none has to be built.
func TestMain(m *testing.M) {
	if status, ran := launcher.RunRole(os.Args); ran {
		os.Exit(status)
	}
	must := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	self, err := os.Executable()
	must(err)
	home, err := os.MkdirTemp("", "launcher-test-")
	must(err)
	pilot := filepath.Join(home, "zorilla-pilot")
	project := filepath.Join(home, "project")
	must(os.Symlink(self, pilot))
	must(os.Mkdir(project, 0o700))
	must(os.Chdir(project))
	must(os.Setenv("ZORILLA_PILOT", pilot))
	for _, name := range []string{"HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME"} {
		must(os.Setenv(name, home))
	}

	sitesFile, err := sites.UserFile()
	must(err)
	must(os.MkdirAll(filepath.Dir(sitesFile), 0o700))
	must(os.WriteFile(sitesFile, []byte("[site.here]\nurl = \"local:\"\nslots = 2\n"), 0o600))

	status := m.Run()
	must(disk.Remove(home))
	os.Exit(status)
}
