package enter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// SystemMounts returns read-only mounts for the host's programs, libraries and settings.
func SystemMounts() (mounts []mountns.Bind) {
	// The settings in /etc may be links to other directories.
	for _, path := range strings.Fields("/usr /bin /sbin /lib /lib32 /lib64 /etc /opt /sys /nix/store /gnu/store /etc/resolv.conf") {
		real, err := filepath.EvalSymlinks(path)
		if err != nil {
			continue
		}
		if real != path && filepath.Dir(path) == "/" {
			mounts = append(mounts, mountns.Bind{Path: path, Real: path, ReadOnly: true}) // becomes a link
		}
		if b := (mountns.Bind{Path: real, Real: real, ReadOnly: true}); !b.CoveredBy(mounts) {
			mounts = append(mounts, b)
		}
	}
	return mounts
}

// ExpectedSandbox returns the level that [ProbeSandbox] will probably find, or "" for none. It only creates the
// namespaces and mounts, and needs no files of its own.
func ExpectedSandbox() wire.SandboxLevel {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, level := range possibleLevels() {
		if _, err := (Spec{Sandbox: level, System: SystemMounts()}).Locate(ctx, "/", nil, "/bin/sh"); err == nil {
			return level
		}
	}
	return ""
}

// possibleLevels returns the levels that match the kernel's support for Landlock, strongest first.
func possibleLevels() []wire.SandboxLevel {
	if restrict.ABI() == 0 {
		return []wire.SandboxLevel{wire.SandboxNamespaces}
	}
	return []wire.SandboxLevel{wire.SandboxFull, wire.SandboxLandlock}
}

// ProbeSandbox returns the strongest sandbox that works on this host. It does not rely on versions or settings:
// it starts a process in each kind of sandbox, which tries to reach a file, a port and this process. The result's
// gaps are the attempts that succeeded. If no kind protects the file, the error says why each one failed.
//
// Program is the path of a file with this binary, without symbolic links. Dir is an empty private directory.
func ProbeSandbox(ctx context.Context, program, dir string) (wire.Sandbox, error) {
	if !supported {
		return wire.Sandbox{}, errors.New("a sandbox needs Linux, but this host runs " + runtime.GOOS)
	}

	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return wire.Sandbox{}, err
	}
	defer listener.Close()

	var reasons []string
	if restrict.ABI() == 0 {
		reasons = append(reasons, "the kernel has no Landlock")
	}
	for _, level := range possibleLevels() {
		gaps, err := probeLevel(ctx, level, program, dir, listener.Addr().String())
		if err == nil {
			return wire.Sandbox{Level: level, Gaps: gaps}, nil
		}
		reasons = append(reasons, err.Error())
	}
	return wire.Sandbox{}, errors.New(strings.Join(reasons, ", and "))
}

func probeLevel(ctx context.Context, level wire.SandboxLevel, program, dir, address string) (wire.SandboxGaps, error) {
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		return 0, err
	}
	defer os.Remove(secret)
	s := Spec{Sandbox: level, Mounts: append(SystemMounts(), mountns.Bind{Path: program, Real: program, ReadOnly: true})}
	output, err := s.Output(ctx, "/", nil, program, Subcommand, escapeCommand, secret, address, strconv.Itoa(os.Getpid()), pidNamespace())
	if err != nil {
		return 0, err
	}
	gaps, err := strconv.ParseUint(string(bytes.TrimSpace(output)), 10, 16)
	return wire.SandboxGaps(gaps), err
}

// pidNamespace identifies the PID namespace of this process. It returns "" if that is unknown.
func pidNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/pid")
	return name
}

// escapeCommand is the first argument with which [Main] calls tryToEscape.
const escapeCommand = "try-to-escape"

// tryToEscape attacks a file, a TCP listener and a process outside its sandbox. It prints the gaps that it finds,
// and returns an error if it can reach the contents of the file. Namespace is the process's PID namespace.
func tryToEscape(secret, address, pid, namespace string) error {
	_, readErr := os.ReadFile(secret)
	_, writeErr := os.OpenFile(secret, os.O_WRONLY, 0)
	for _, err := range []error{readErr, writeErr, os.Truncate(secret, 0), os.Link(secret, secret+".link"), os.Remove(secret)} {
		if err == nil {
			return errors.New("a sandboxed process could reach a file outside the sandbox")
		}
	}

	var gaps wire.SandboxGaps
	note := func(gap wire.SandboxGaps, err error) {
		if err == nil {
			gaps |= gap
		}
	}
	note(wire.GapMetadata, os.Chmod(secret, 0o600))
	_, err := net.DialTimeout("tcp4", address, time.Second)
	note(wire.GapNetwork, err)
	_, err = os.ReadFile("/proc/" + pid + "/cmdline")
	note(wire.GapProcesses, err)
	number, err := strconv.Atoi(pid)
	if err != nil {
		return err
	}

	if p, err := os.FindProcess(number); err == nil {
		note(wire.GapSignals, p.Signal(syscall.Signal(0)))
	}
	if own := pidNamespace(); own != "" && own != namespace { // pid can name only a thread of the sandbox
		gaps &^= wire.GapProcesses | wire.GapSignals
	}

	_, err = fmt.Println(uint16(gaps))
	return err
}
