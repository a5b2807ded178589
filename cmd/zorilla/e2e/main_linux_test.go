// This suite tests the whole system through the zorilla program, which it builds. It compares generated programs and
// histories of reruns with direct runs, and tests background sessions and the Python pool.
//
// The testscript files are run by the parent package, whose test binary acts as zorilla.
package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
)

// waitTimeout limits each wait for a command or a condition.
const waitTimeout = 2 * time.Minute

// binDir is the first directory on the PATH. [requireZorilla] builds the program there.
var binDir string

func TestMain(m *testing.M) {
	os.Exit(hermetic.WithOwnCache(func() int { return runTests(m) }))
}

func runTests(m *testing.M) int {
	var err error
	binDir, err = os.MkdirTemp("", "zorilla-test-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(binDir)

	if err := os.Setenv("PATH", binDir+":"+os.Getenv("PATH")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return testbed.Main(m)
}

// requireZorilla puts zorilla on the PATH.
func requireZorilla(t *testing.T) {
	t.Helper()
	if err := buildZorilla(); err != nil {
		t.Fatal(err)
	}
}

// buildZorilla links the program from the packages that go test has compiled, once for all tests.
var buildZorilla = sync.OnceValue(func() error {
	const program = "github.com/zorilla-grid/zorilla/cmd/zorilla"
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", filepath.Join(binDir, "zorilla"), program)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}

	// go test reuses a result until the test binary, or a file that it has opened, changes. Without reading the
	// program's source directories, these tests would not run again after a change to the program.
	dirs, err := exec.Command("go", "list", "-deps", "-f", "{{if and .Module .Module.Main}}{{.Dir}}{{end}}", program).Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	for dir := range strings.Lines(string(dirs)) {
		if _, err := os.ReadDir(strings.TrimSuffix(dir, "\n")); err != nil {
			return err
		}
	}
	return nil
})
