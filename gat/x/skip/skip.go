// Package skip skips a test on a system that lacks something that the test needs, and gives the reason.
//
// A test script does the same with testscript's own conditions, as in [!linux] skip 'REASON'.
package skip

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// UnlessLinux skips the test on every system but Linux. The reason names the feature that the test uses.
func UnlessLinux(t testing.TB, reason string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux: " + reason)
	}
}

// UnlessUnix skips the test on Windows. The reason names the feature that the test uses.
func UnlessUnix(t testing.TB, reason string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("needs Unix: " + reason)
	}
}

// UnlessShell skips the test on a system that has no /bin/sh and cannot execute scripts.
func UnlessShell(t testing.TB) {
	t.Helper()
	UnlessUnix(t, "the test uses a POSIX shell")
}

// UnlessSymlinks skips the test if the user may not create symbolic links, which is the default on Windows.
func UnlessSymlinks(t testing.TB) {
	t.Helper()
	if runtime.GOOS != "windows" {
		return
	}
	if err := os.Symlink("target", filepath.Join(t.TempDir(), "link")); err != nil {
		t.Skipf("needs symbolic links: %v", err)
	}
}
