package process_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// CheckProcessLimit names the limit when too few processes can be started.
func TestCheckProcessLimit(t *testing.T) {
	if err := process.CheckProcessLimit(1); err != nil {
		t.Errorf("CheckProcessLimit(1) = %v", err)
	}
	bash, err := exec.LookPath("bash") // not every sh supports ulimit -u
	if err != nil {
		t.Skip(err)
	}
	// The helper asks for 1,000. The limit also counts the threads of the user's other tests.
	cmd := exec.Command(bash, "-c", `ulimit -u 990 && exec "$0" room`, self())
	if os.Getuid() == 0 { // the limit does not apply to root
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65500, Gid: 65500}}
		cmd.Args[3] = copyOf(t, self())
	}
	out, err := cmd.CombinedOutput()
	if e, ok := errors.AsType[*exec.ExitError](err); !ok || e.ExitCode() != 7 || !strings.Contains(string(out), "ulimit -u") {
		t.Errorf("with 990 processes at most: %v, %s", err, out)
	}
}

// copyOf copies a program to a path at which every user can execute it.
func copyOf(t *testing.T, program string) string {
	t.Helper()
	data, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.CreateTemp("", "zorilla-test-") //nolint:usetesting // other users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(f.Name()) })
	if _, err := f.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Chmod(0o755), f.Close()); err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

// Crashed recognizes the Go runtime's crash reports for resource limits.
func TestCrashed(t *testing.T) {
	for output, want := range map[string]string{
		"runtime: failed to create new OS thread (have 4 already; errno=11)\nfatal error: newosproc\n": "ulimit -u",
		"runtime/cgo: pthread_create failed: Resource temporarily unavailable\nSIGABRT: abort\n":       "ulimit -u",
		"fatal error: runtime: out of memory\n":                                                        "ulimit -v",
		"fatal error: failed to reserve page summary memory\n":                                         "ulimit -v",
		"cannot allocate memory":          "",
		"panic: out of memory in my head": "",
	} {
		if why, ok := process.Crashed(output); ok != (want != "") || (ok && !strings.Contains(why.Error(), want)) {
			t.Errorf("%q: %v, %v", output, why, ok)
		}
	}
}
