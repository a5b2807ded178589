//go:build unix

package host_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision/host"
)

const (
	program = "#!/bin/sh\nprintf '%s,' \"$@\"\nls | tr '\\n' ','\n"
	name    = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// hub starts an HTTP server that serves text as the program, and returns its address.
func hub(t *testing.T, text string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "GET" || r.URL.Path != "/"+name {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(text)))
		w.Write([]byte(text))
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// run runs the start script with only the given commands and a few basic ones on the PATH. It returns the
// output of the script and its program.
func run(t *testing.T, p host.Program, commands ...string) (out, errOut string, err error) {
	return runIn(t, t.TempDir(), p, commands...)
}

func runIn(t *testing.T, dir string, p host.Program, commands ...string) (out, errOut string, err error) {
	bin := t.TempDir()
	for _, c := range append(commands, "sh", "date", "sleep", "chmod", "rm", "cat", "ls", "tr") {
		path := "/usr/bin/" + c // prefer the system's command to a user's wrapper on the PATH
		if _, err := os.Stat(path); err != nil {
			if path, err = exec.LookPath(c); err != nil {
				t.Skipf("this machine has no %s", c)
			}
		}
		if err := os.Symlink(path, filepath.Join(bin, c)); err != nil {
			t.Fatal(err)
		}
	}
	f := p.File()
	if len(f.Data) > 8<<10 {
		t.Errorf("the start script has %d bytes, want at most 8 KiB", len(f.Data))
	}
	if err := os.WriteFile(filepath.Join(dir, f.Name), f.Data, f.Mode); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "./"+f.Name, "agent", "a b")
	cmd.Dir = dir
	// The script must ignore proxies and the user's settings.
	cmd.Env = []string{"PATH=" + bin, "http_proxy=http://192.0.2.1:1", "HOME=" + dir}
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	err = cmd.Run()
	return stdout.String(), stderr.String(), err
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// Each download tool works when it is the only one installed, and so does each SHA-256 tool.
func TestTools(t *testing.T) {
	t.Parallel()
	address := hub(t, program)
	for _, tools := range [][]string{
		{"curl", "sha256sum"}, {"wget", "shasum"}, {"python3"}, {"perl"}, {"bash", "openssl"}, {"bash", "timeout", "sha256sum"}, {"nc", "sha256sum"},
	} {
		t.Run(strings.Join(tools, " "), func(t *testing.T) {
			t.Parallel()
			out, errOut, err := run(t, host.Program{Hubs: []string{address}, Name: name, Digest: digest(program), Wait: 5 * time.Second}, tools...)
			if want := "agent,a b,pilot,"; err != nil || out != want {
				t.Errorf("the program printed %q, want %q; error %v, stderr %q", out, want, err, errOut)
			}
		})
	}
}

// Without a hub, the start script waits until the program is delivered to its directory.
func TestStartWaitsForDeliveredProgram(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() {
		for t.Context().Err() == nil {
			if _, err := os.Stat(filepath.Join(dir, host.StartName)); err == nil {
				break
			}
		}
		part := filepath.Join(dir, "part")
		if err := errors.Join(os.WriteFile(part, []byte(program), 0o600), os.Rename(part, filepath.Join(dir, host.ProgramName))); err != nil {
			t.Error(err)
		}
	})
	out, errOut, err := runIn(t, dir, host.Program{Digest: digest(program), Wait: time.Minute}, "sha256sum")
	if want := "agent,a b,pilot,"; err != nil || out != want {
		t.Errorf("the program printed %q, want %q; error %v, stderr %q", out, want, err, errOut)
	}
}

// The start script never runs a program with the wrong digest, and skips unreachable addresses.
func TestStartRejectsWrongDigest(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	unreachable := l.Addr().String()
	other := hub(t, "#!/bin/sh\necho another\n")
	right := hub(t, program)
	tools := []string{"bash", "sha256sum"}
	out, errOut, err := run(t, host.Program{Hubs: []string{unreachable, other, right}, Name: name, Digest: digest(program), Wait: 5 * time.Second}, tools...)
	if want := "agent,a b,pilot,"; err != nil || out != want {
		t.Errorf("the program printed %q, want %q; error %v, stderr %q", out, want, err, errOut)
	}
	out, errOut, err = run(t, host.Program{Hubs: []string{unreachable, other}, Name: name, Digest: digest(program)}, tools...)
	exit, _ := errors.AsType[*exec.ExitError](err)
	if out != "" || exit == nil || exit.ExitCode() != host.ExitNoProgram || !strings.Contains(errOut, other) {
		t.Errorf("stdout %q, error %v, stderr %q; want exit status %d and the hubs' addresses", out, err, errOut, host.ExitNoProgram)
	}
}

// The upload script installs a download only if it has the right digest, and leaves no other file.
func TestUploadScriptDownloads(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("perl"); err != nil {
		t.Skip("this machine has no perl")
	}
	for served, want := range map[string]int{program: 1, strings.ToUpper(program): 0} {
		dir := filepath.Join(t.TempDir(), "session")
		if err := errors.Join(os.Mkdir(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o700)); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", host.UploadScript.Text(), "zorilla", filepath.Dir(dir), "session", "./pilot", "hub", fmt.Sprint(len(program)))
		cmd.Stdin = strings.NewReader(hub(t, served) + "\n" + name + "\n" + digest(program) + "\n")
		out, err := cmd.CombinedOutput()
		files, _ := os.ReadDir(dir)
		if (err == nil) != (want == 1) || len(files) != want {
			t.Errorf("the hub serves %q: got the files %v, error %v and output %q; want %d files", served, files, err, out, want)
		}
	}
}

// A start script takes the pilot's settings from a private directory, and from no other.
func TestStartReadsBootFile(t *testing.T) {
	t.Parallel()
	const printsBoot = "#!/bin/sh\ncat " + host.BootName + "\n"
	p := host.Program{
		Hubs:     []string{hub(t, printsBoot)},
		Name:     name,
		Digest:   digest(printsBoot),
		Wait:     5 * time.Second,
		BootDir:  host.Dir{Base: filepath.Join(t.TempDir(), "base"), Name: "s-abcdefgh"},
		BootFile: "boot-1",
	}
	if err := errors.Join(os.MkdirAll(p.BootDir.Path(), 0o700), os.WriteFile(filepath.Join(p.BootDir.Path(), p.BootFile), []byte("settings"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if out, errOut, err := run(t, p, "head", "bash", "sha256sum"); err != nil || out != "settings" {
		t.Errorf("the program printed %q; error %v, stderr %q", out, err, errOut)
	}

	if err := os.Chmod(p.BootDir.Path(), 0o755); err != nil {
		t.Fatal(err)
	}
	_, _, err := run(t, p, "head", "bash", "sha256sum")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != host.ExitGone {
		t.Errorf("got %v for a directory that is not private, want the status %d", err, host.ExitGone)
	}
}
