// This suite runs the zorilla command against the emulated cloud of package ec2test. It compiles the
// provider's client library, so it runs only through .ci/suites.
package clouds_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

var bin string // the directory with the built programs

func TestMain(m *testing.M) {
	m.Run()
	os.RemoveAll(bin)
}

// build builds the programs as a user's first run would, and returns the pilot.
var build = sync.OnceValues(func() (pilot *binary.Binary, err error) {
	if bin, err = os.MkdirTemp("", "zorilla-clouds-"); err != nil {
		return nil, err
	}
	if said, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", bin, "../../../cmd/zorilla").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, said)
	}
	finder := binary.New(binary.Options{Cache: bin})
	defer finder.Close()
	backend, err := finder.Backend(context.Background(), "ec2")
	if err == nil {
		err = os.Rename(backend, filepath.Join(bin, "zorilla-backend-ec2"))
	}
	if err != nil {
		return nil, err
	}
	return finder.Find(context.Background(), "linux/"+runtime.GOARCH)
})

// A user has a laptop in a testbed grid, and an account at the grid's cloud.
type user struct {
	*testing.T
	cloud *ec2test.Cloud
	grid  *testbed.Grid
	dir   string
	env   []string
	wrap  []string // prefix of every command
}

func newUser(t *testing.T, faults ec2test.Faults, clusters ...testbed.Spec) *user {
	long.Require(t)
	t.Parallel()
	return userIn(t, testbed.Clusters(t, clusters...), faults)
}

func userIn(t *testing.T, grid *testbed.Grid, faults ec2test.Faults) *user {
	return (&user{T: t, grid: grid, cloud: ec2test.Start(t, grid, faults)}).colleague()
}

// colleague returns a user of the same account, with a new home directory and no record of earlier runs.
func (u *user) colleague() *user {
	pilot, err := build()
	if err != nil {
		u.Fatal(err)
	}
	other := &user{T: u.T, cloud: u.cloud, grid: u.grid, dir: u.TempDir()}
	other.env = []string{"HOME=" + u.grid.Target(u, "ssh", u.grid.Plain).Home, "PATH=/usr/bin:/bin", "ZORILLA_PILOT=" + pilot.Path,
		"AWS_ENDPOINT_URL=" + u.cloud.URL, "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_EC2_METADATA_DISABLED=true"}
	other.sites("")
	return other
}

// sites writes the user's own sites file. The lines in more follow the keys of the cloud site.
func (u *user) sites(more string) {
	u.plainSites("allow = \"10.0.0.0/8\"\ncores = 2\n" + more)
}

// plainSites is like sites, but the cloud site has no keys of its own except for its URL.
func (u *user) plainSites(more string) {
	u.write(u.home()+"/.config/zorilla/sites.toml", fmt.Sprintf("[site.sky]\nurl = \"ec2://%s\"\n%s\n", ec2test.Region, more))
}

func (u *user) home() string { return strings.TrimPrefix(u.env[0], "HOME=") }

func (u *user) write(path, text string) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		u.Fatal(err)
	}
}

// resolve lets the user's commands resolve the name of a host.
func (u *user) resolve(h *testbed.Host) {
	hosts := filepath.Join(u.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte(h.Addr+" "+h.Name+"\n"), 0o600); err != nil {
		u.Fatal(err)
	}
	u.wrap = []string{"unshare", "--mount", "--propagation=private", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
}

// A command is a running zorilla process.
type command struct {
	*exec.Cmd
	u     *user
	ended chan struct{}
	mu    sync.Mutex
	text  bytes.Buffer
}

func (c *command) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.Write(b)
}

func (c *command) output() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.String()
}

// start starts zorilla without a terminal, with flags and an optional shell command line.
func (u *user) start(flags string, line ...string) *command {
	argv := slices.Concat(u.wrap, strings.Fields("setsid "+filepath.Join(bin, "zorilla")+" "+flags), line)
	c := &command{Cmd: u.grid.Command(u.Context(), argv...), u: u, ended: make(chan struct{})}
	c.Dir = u.dir
	c.Env = u.env
	c.Stdout = c
	c.Stderr = c
	if err := c.Start(); err != nil {
		u.Fatal(err)
	}
	go func() { c.Wait(); close(c.ended) }()
	u.Cleanup(func() { <-c.ended; u.Logf("$ zorilla %s\n%s", flags, c.output()) })
	return c
}

// await waits until the command's output matches pattern the given number of times.
func (c *command) await(times int, pattern string) {
	c.u.Helper()
	c.u.await(pattern, func() bool {
		select {
		case <-c.ended:
			c.u.Fatalf("the command exited without printing %q", pattern)
		default:
		}
		return len(regexp.MustCompile(pattern).FindAllString(c.output(), -1)) >= times
	})
}

// end waits for the command to exit, and checks its exit status and that its output matches the patterns.
func (c *command) end(status int, patterns ...string) {
	c.u.Helper()
	select {
	case <-c.ended:
	case <-load.After(waitTimeout):
		c.u.Fatal("the command has not exited")
	}
	if got := c.ProcessState.ExitCode(); got != status {
		c.u.Errorf("exit status %d, want %d", got, status)
	}
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(strings.Join(strings.Fields(c.output()), " ")) {
			c.u.Errorf("the output does not match %q", p)
		}
	}
}

func (c *command) kill() {
	c.Process.Kill()
	<-c.ended
}

const waitTimeout = budget.LoginTimeout + 2*time.Minute

func (u *user) await(what string, ok func() bool) {
	u.Helper()
	for timeout, tick := load.After(waitTimeout), time.Tick(200*time.Millisecond); !ok(); {
		select {
		case <-tick:
		case <-timeout:
			u.Fatalf("timed out waiting for %s", what)
		}
	}
}

// running waits until want instances are running, and returns all instances, including those that have
// ended.
func (u *user) running(want int) (all []ec2test.Instance) {
	u.Helper()
	u.await(fmt.Sprint(want, " instances"), func() bool {
		var n int
		all, n = u.cloud.Instances()
		return n == want
	})
	return all
}

// events returns the events so far of all the user's runs.
func (u *user) events() []record.Event {
	paths, _ := filepath.Glob(u.home() + "/.local/state/zorilla/runs/*/events.jsonl")
	var events []record.Event
	for _, path := range paths {
		events = append(events, e2e.ReadEvents(path)...)
	}
	return events
}

// countEvents returns the number of the user's events of type T for which match returns true.
func countEvents[T record.EventData](u *user, match func(T) bool) int {
	n := 0
	for _, e := range u.events() {
		if data, ok := e.Data.(T); ok && match(data) {
			n++
		}
	}
	return n
}

// pilots returns the number of pilots that have joined so far.
func (u *user) pilots() int {
	return countEvents(u, func(p record.PilotChanged) bool { return p.Role == wire.RolePilot && p.State == record.PilotUp })
}

// clean checks the total number of instances that were started, and that no resource or key is left.
func (u *user) clean(instances int) {
	u.Helper()
	all, _ := u.cloud.Instances()
	keys, _ := filepath.Glob(u.home() + "/.local/state/zorilla/runs/*/keys-*")
	if left := append(u.cloud.Leftovers(), keys...); len(left) > 0 || len(all) != instances {
		u.Errorf("got %d instances, want %d; leftovers: %v", len(all), instances, left)
	}
}

// gated is a script that runs until [user.open] creates the gate file on its host.
const gated = "echo working; until test -e $(echo /)run/gate; do sleep 1; done"

func (u *user) open(hosts ...*testbed.Host) {
	all, _ := u.cloud.Instances()
	for _, in := range all {
		hosts = append(hosts, in.Host)
	}
	for _, h := range hosts {
		h.WriteFile("/run/gate", nil, 0o644) // fails on instances that have ended
	}
}
