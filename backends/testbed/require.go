package testbed

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// Env is the environment variable that decides whether tests may use the
// testbed: "install", "use" or unset.
const Env = "ZORILLA_TESTBED"

const (
	// installTimeout is the timeout for one installation, including the wait for another test process that is
	// installing. It is less than go test's default timeout of ten minutes.
	installTimeout = 8 * time.Minute
	// lockDir is locked with flock during an installation. It is a directory that always exists, so no
	// lock file is left behind. dpkg itself locks only files in it, never the directory.
	lockDir = "/var/lib/dpkg"
)

// packages returns the Debian packages that all tests with real daemons may use.
func packages() []string {
	return []string{"openssh-server", "openssh-client", "openjdk-17-jdk-headless", "iproute2", "nftables", "procps", "iperf3"}
}

// Require checks that the testbed and the Debian packages in more are available. It skips the test if
// ZORILLA_TESTBED is unset, and fails the test if the variable is set but the testbed is unavailable. With
// "install", it installs missing packages without starting their daemons. Test processes that install at
// the same time wait for each other.
func Require(t testing.TB, more ...string) {
	t.Helper()
	require(t, more...)
}

// require implements [Require].
func require(t testing.TB, more ...string) {
	t.Helper()
	mode := os.Getenv(Env)
	switch mode {
	case "":
		t.Skipf("needs real daemons: set %s=install (installs Debian packages, as root) or %s=use", Env, Env)
	case "install", "use": // the test may run
	default:
		t.Fatalf("%s=%q: want install, use or an empty value", Env, mode)
	}
	if runtime.GOOS != "linux" {
		t.Fatalf("%s=%s: the testbed requires Linux namespaces and cannot run on %s", Env, mode, runtime.GOOS)
	}
	if os.Geteuid() != 0 {
		t.Fatalf("%s=%s: only root can create namespaces and mounts; run the tests as root or unset %s", Env, mode, Env)
	}
	if err := ensurePackages(t.Context(), append(packages(), more...)); err != nil {
		t.Fatalf("%s=%s: %v", Env, mode, err)
	}
}

// TryRequire is like [Require], but returns an error if only packages in more are unavailable.
func TryRequire(t testing.TB, more ...string) error {
	t.Helper()
	Require(t)
	return ensurePackages(t.Context(), more)
}

// ensurePackages returns an error unless the Debian packages are installed. It installs them if [Env]
// allows that.
func ensurePackages(ctx context.Context, wanted []string) error {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	absent, err := missing(ctx, wanted)
	if err == nil && len(absent) > 0 && os.Getenv(Env) == "install" {
		err = install(ctx, wanted)
		if err == nil {
			absent, err = missing(ctx, wanted)
		}
	}
	if err == nil && len(absent) > 0 {
		return fmt.Errorf("missing Debian packages: %s", strings.Join(absent, " "))
	}
	return err
}

// missing lists the packages that are not completely installed.
func missing(ctx context.Context, wanted []string) ([]string, error) {
	args := append([]string{"-W", "-f", "${Package} ${db:Status-Abbrev}\n"}, wanted...)
	out, err := exec.CommandContext(ctx, "dpkg-query", args...).Output()
	// Status 1 only means that one of the packages is unknown.
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 1) {
		return nil, fmt.Errorf("list installed packages with dpkg-query (the testbed needs Debian): %w", err)
	}
	installed := make(map[string]bool)
	for line := range strings.Lines(string(out)) {
		if f := strings.Fields(line); len(f) == 2 && f[1] == "ii" {
			installed[f[0]] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(wanted), func(p string) bool { return installed[p] }), nil
}

// installScript continues to run if the test process is killed. dpkg is therefore never interrupted,
// policy-rc.d is restored, and the lock is held until the end.
//
//go:embed install.sh
var installScript string

// install installs the wanted packages that are still missing after it has acquired the lock.
func install(ctx context.Context, wanted []string) error {
	lock, err := os.Open(lockDir)
	if err != nil {
		return fmt.Errorf("lock the installation: %w", err)
	}
	defer lock.Close()
	if err := filelock.WaitSystem(ctx, lock, filelock.Exclusive); err != nil {
		return fmt.Errorf("wait for another installation: %w", err)
	}
	absent, err := missing(ctx, wanted)
	if err != nil || len(absent) == 0 {
		return err
	}
	log, err := os.CreateTemp("", "zorilla-testbed-install-*")
	if err != nil {
		return fmt.Errorf("install %s: %w", strings.Join(absent, " "), err)
	}
	defer log.Close()
	os.Remove(log.Name()) // only the open file is needed

	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", installScript, "install"}, absent...)...)
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.ExtraFiles = []*os.File{lock} // the script holds the lock too
	ownSession(cmd)
	cmd.Cancel = func() error { return terminateGroup(cmd.Process.Pid) }
	cmd.WaitDelay = 30 * time.Second
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("install %s: %w\n%s", strings.Join(absent, " "), err, tail(log, 4096))
	}
	return nil
}

// tail returns the last n bytes of a file.
func tail(f *os.File, n int64) []byte {
	info, err := f.Stat()
	if err != nil {
		return nil
	}
	b := make([]byte, min(n, info.Size()))
	read, _ := f.ReadAt(b, max(0, info.Size()-n))
	return b[:read]
}

// poll calls done at every interval until it returns true or an error, or ctx ends.
func poll(ctx context.Context, interval time.Duration, done func() (bool, error)) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}
