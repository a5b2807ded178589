// Package wine runs Windows programs for tests, under Debian's Wine. It needs root, like the rest of the testbed.
//
// There are two ways to use it:
//
//   - [Start] gives a test a Windows machine in a network of the testbed. TestWindows in cmd/zorilla uses it
//     for its scripts.
//   - The script exec.sh runs a package's own tests on Windows: pass its absolute path to go test -exec.
//
// Wine is not Windows, and the product must not work around Wine's faults. The library winrules.c corrects those
// that are known:
//
//   - It emulates Unix sockets with TCP, so real socket files are not tested.
//   - It lets a program remove read-only files.
//   - It forbids symbolic links, as Windows does for ordinary users.
//   - It forbids truncating a file that is open for appending, and renaming a directory with an open file.
//
// Other differences remain. Programs have no console, and there are no access control lists. Linux's files are
// visible on the drive Z: and by their own paths, so a test must not expect that /bin/sh is missing.
//
// The first use installs Windows in ~/.cache/zorilla-testbed, which takes half a minute.
package wine

import (
	"context"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// bootTimeout limits the start of a machine, including the installation of Windows.
const bootTimeout = 5 * time.Minute

// Require skips or fails the test as [testbed.Require] does, and installs Wine.
func Require(t testing.TB) {
	t.Helper()
	testbed.Require(t, "wine", "wine64", "gcc-mingw-w64-x86-64-win32")
}

// Machine is a running Windows system with one user.
type Machine struct {
	net    *testbed.Net
	prefix string // Wine's own files
	drive  string // the directory that is C:
}

// Start starts a machine as the client of net. The directory home is the user's profile, and its path must
// have the form DRIVE/users/NAME. DRIVE becomes C:, and the user's temporary directory is .tmp in home.
//
// The machine's processes are killed when the test ends, or when net is closed.
func Start(t testing.TB, net *testbed.Net, home string) *Machine {
	t.Helper()
	Require(t)
	m := &Machine{net: net, prefix: t.TempDir(), drive: filepath.Dir(filepath.Dir(home))}

	// The script is not embedded, because exec.sh needs it as a file too.
	_, source, _, _ := runtime.Caller(0)
	script := filepath.Join(filepath.Dir(source), "boot.sh")

	ctx, cancel := context.WithTimeout(t.Context(), load.Stretch(bootTimeout))
	defer cancel()
	t.Cleanup(m.stop)
	if out, err := net.Command(ctx, script, m.prefix, m.drive, filepath.Base(home)).CombinedOutput(); err != nil {
		t.Fatalf("start Wine: %v\n%s", err, out)
	}
	return m
}

// stop kills the machine's processes, and waits for its server to end.
func (m *Machine) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, flag := range []string{"--kill", "--wait"} {
		_ = exec.CommandContext(ctx, filepath.Join(m.prefix, "run"), "wineserver", flag).Run() // closing the network kills them too
	}
}

// Command returns a command that runs a Windows program. Its process is the program itself: SIGINT arrives as
// Ctrl-C, and SIGKILL ends it. The variable WINEPATH adds directories to the program's PATH.
func (m *Machine) Command(ctx context.Context, argv ...string) *exec.Cmd {
	return m.net.Command(ctx, append([]string{filepath.Join(m.prefix, "wine")}, argv...)...)
}

// Path returns the Windows path of a file of this machine, whose path must be absolute.
func (m *Machine) Path(path string) string {
	drive := "Z:"
	if rest, ok := strings.CutPrefix(path, m.drive+"/"); ok {
		drive = "C:"
		path = "/" + rest
	}
	return drive + strings.ReplaceAll(path, "/", `\`)
}
