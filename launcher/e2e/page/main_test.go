// Package page_test tests the web page in headless Chromium, with real runs on real hosts. It also makes the
// page's screenshots and measures its speed.
package page_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestMain(m *testing.M) { e2e.Main(m) }

// requireBrowser skips the test unless the suite was asked for.
func requireBrowser(t testing.TB) {
	t.Helper()
	long.Require(t)
	testbed.Require(t, "chromium", "fonts-inter", "fonts-dejavu-core", "python3")
}

// A user has a project directory, a state directory and a browser on the client of a network.
type user struct {
	*e2e.Bench
	*browser
	programs string
	state    *record.State
}

// newUser returns a user with the given sites file. The project has the files of testdata.
func newUser(t testing.TB, net *testbed.Net, sites string) *user {
	t.Helper()
	u := &user{Bench: e2e.NewBenchIn(t, net), programs: e2e.BuildPrograms(t)}
	u.browser = startBrowser(t, net)
	var err error
	u.state, err = record.OpenState(filepath.Join(u.Home, "state", "zorilla"))
	if err == nil {
		err = os.CopyFS(u.Dir, os.DirFS("testdata"))
	}
	if err != nil {
		t.Fatal(err)
	}
	if sites != "" {
		u.SaveSites(sites)
	}
	t.Cleanup(u.stopBackground)
	return u
}

// stopBackground ends the servers of --ui and the detached runs, which are not children of the test.
func (u *user) stopBackground() {
	links, _ := filepath.Glob("/proc/[0-9]*/exe")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, u.programs) {
			exec.Command("kill", "-KILL", filepath.Base(filepath.Dir(link))).Run()
		}
	}
}

func (u *user) command(args ...string) *exec.Cmd {
	cmd := u.Net.Command(u.T.Context(), append([]string{filepath.Join(u.programs, "zorilla")}, args...)...)
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + u.Home, "XDG_STATE_HOME=" + filepath.Join(u.Home, "state")}
	cmd.Env = append(cmd.Env, "ZORILLA_PILOT="+filepath.Join(u.programs, "zorilla-pilot"))
	cmd.Dir = u.Dir
	return cmd
}

// zorilla runs a command that must exit with the given status, and returns its standard output.
func (u *user) zorilla(status int, args ...string) string {
	u.T.Helper()
	cmd := u.command(args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	output, _ := cmd.Output()
	if got := cmd.ProcessState.ExitCode(); got != status {
		u.T.Fatalf("zorilla %q: exit status %d, want %d\n%s", args, got, status, &stderr)
	}
	return strings.TrimSpace(string(output))
}

// A run is a command with --ui that runs in the background of the test.
type run struct {
	*exec.Cmd
	name   string
	server string // the address of the list of runs
}

var pageAddress = regexp.MustCompile(`(http://\S+/)#/(\w+)`)

// start starts "zorilla run --ui" with more arguments, and opens the run's page.
func (u *user) start(args ...string) *run {
	u.T.Helper()
	r := &run{Cmd: u.command(append([]string{"run", "--ui"}, args...)...)}
	log := filepath.Join(u.T.TempDir(), "stderr")
	f, err := os.Create(log)
	if err != nil {
		u.T.Fatal(err)
	}
	defer f.Close()
	r.Stderr = f
	if err := r.Start(); err != nil {
		u.T.Fatal(err)
	}
	u.T.Cleanup(func() {
		r.Wait()
		if text, _ := os.ReadFile(log); u.T.Failed() {
			u.T.Logf("zorilla run %q:\n%s", args, text[:min(len(text), 2000)])
		}
	})
	var match []string
	e2e.Eventually(u.T, "the run prints its address", waitTimeout, func() bool {
		text, _ := os.ReadFile(log)
		match = pageAddress.FindStringSubmatch(string(text))
		return match != nil
	})
	r.server = match[1]
	r.name = match[2]
	u.open(match[0])
	return r
}

// wait waits for the end of a run, which must have the given exit status.
func (u *user) wait(r *run, status int) {
	u.T.Helper()
	r.Wait()
	if got := r.ProcessState.ExitCode(); got != status {
		u.T.Fatalf("run %s: exit status %d, want %d", r.name, got, status)
	}
}

// serve starts "zorilla ui", and returns its address and its process.
func (u *user) serve() (address string, cmd *exec.Cmd) {
	u.T.Helper()
	cmd = u.command("ui", "--no-browser")
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		address, err = bufio.NewReader(output).ReadString('\n')
	}
	if err != nil {
		u.T.Fatal(err)
	}
	u.T.Cleanup(func() { cmd.Wait() })
	return strings.TrimSpace(address), cmd
}

// get requests an address on the client, and decodes a successful reply into result unless that is nil.
func (u *user) get(address string, result any) (status int) {
	u.T.Helper()
	ctx, cancel := context.WithTimeout(u.T.Context(), waitTimeout)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	client := http.Client{Transport: &http.Transport{DialContext: u.Net.Dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		u.T.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && result != nil {
		err = json.Unmarshal(body, result)
	}
	if err != nil {
		u.T.Fatalf("%s: %v\n%s", address, err, body)
	}
	return response.StatusCode
}
