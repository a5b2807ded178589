// Package hermetic keeps a plain go test quick, and out of the user's cache directory.
//
// [WithOwnCache] and [LinkPilot] do nothing if the testbed or the long tests are enabled. Those store their servers
// in the user's cache, and use the pilot that a user's run would build.
package hermetic

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func isPlainTest() bool { return os.Getenv("ZORILLA_TESTBED") == "" && !long.Enabled() }

// WithOwnCache calls run while [os.UserCacheDir] is a temporary directory, and returns its exit status. Call it
// in TestMain. The go command keeps its caches.
func WithOwnCache(run func() int) int {
	if !isPlainTest() {
		return run()
	}
	dir, err := os.MkdirTemp("", "test-cache-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	defer makeRemovable(dir)

	env := map[string]string{"GOCACHE": goEnv("GOCACHE")}
	switch runtime.GOOS {
	case "darwin":
		env["HOME"] = dir
		env["GOMODCACHE"] = goEnv("GOMODCACHE")
	case "windows":
		env["LocalAppData"] = dir
	default:
		env["XDG_CACHE_HOME"] = dir
	}
	for name, value := range env {
		if err := os.Setenv(name, value); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return run()
}

// TempDir is like t.TempDir, but the directory may contain read-only directories when the test ends. Use it for
// a directory in which Zorilla may install packages.
func TempDir(t testing.TB) string {
	dir := t.TempDir()
	t.Cleanup(func() { makeRemovable(dir) })
	return dir
}

// makeRemovable gives the owner full access to dir and all directories below it. It follows no links.
func makeRemovable(dir string) {
	//nolint:errcheck // the removal reports what remains
	filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			os.Chmod(path, 0o700)
		}
		return nil
	})
}

// LinkPilot links a static pilot for this machine in dir, and returns its path. It uses the packages that go test
// has already compiled, which takes seconds instead of a minute.
//
// It returns "" on systems other than Linux, and if those packages use cgo but the static C library is not
// installed. A launcher that is given an empty path compiles the pilot as usual.
func LinkPilot(dir string) string {
	if !isPlainTest() || runtime.GOOS != "linux" {
		return ""
	}
	flags := "-ldflags=-s -w"
	if goEnv("CGO_ENABLED") == "1" {
		flags += " -linkmode=external -extldflags=-static"
	}

	path := filepath.Join(dir, "zorilla-pilot")
	link := exec.Command("go", "build", "-buildvcs=false", flags, "-o", path, "github.com/zorilla-grid/zorilla/cmd/zorilla-pilot")
	if out, err := link.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "the pilot must be compiled, because it cannot be linked statically: %v\n%s", err, out)
		return ""
	}
	return path
}

// goEnv returns a setting of the go command, or "" if that command fails.
func goEnv(name string) string {
	out, _ := exec.Command("go", "env", name).Output()
	return strings.TrimSpace(string(out))
}
