// Package hermetic keeps a plain go test quick, and out of the user's cache directory.
//
// Its functions do nothing if the testbed or the long tests are enabled. Those store their servers in the user's
// cache, and use the pilot that a user's run would build.
package hermetic

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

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

	env := map[string]string{"GOCACHE": goEnv("GOCACHE")}
	switch runtime.GOOS {
	case "darwin":
		env["HOME"], env["GOMODCACHE"] = dir, goEnv("GOMODCACHE")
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
