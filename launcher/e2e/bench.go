package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot"
)

// Main is the TestMain of a package whose tests run jobs. It lets the test binary also act as the pilot of
// the local site, as a backend's helper, or as a [Child] launcher.
func Main(m *testing.M) {
	if pilot.Answers(os.Args) {
		os.Exit(pilot.Main(os.Args)) // the local site's pilot, if no pilot binary is available
	}
	if status, played := all.Role(); played {
		os.Exit(status)
	}
	if text := os.Getenv(childEnv); text != "" {
		os.Exit(childMain(text))
	}
	_ = os.Unsetenv("SSH_AUTH_SOCK") // use only the test's own keys
	os.Exit(hermetic.WithOwnCache(func() int { return testbed.Main(m) }))
}

// BuildPrograms builds zorilla and zorilla-pilot, and returns the temporary directory that has them. It builds
// them as "go run" in a clone does, so Go's cache has their packages from other tests.
func BuildPrograms(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	run := func(name string, args ...string) {
		if output, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, output)
		}
	}
	run("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir, "github.com/zorilla-grid/zorilla/cmd/zorilla")

	finder := binary.New(binary.Options{})
	defer finder.Close()
	built, err := finder.Find(t.Context(), "linux/"+runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}
	run("install", built.Path, filepath.Join(dir, binary.LocalName))
	return dir
}

// Bench represents a user on the client machine of a test network, with a home directory that holds keys,
// and a directory for results.
type Bench struct {
	T    testing.TB
	Log  *slog.Logger  // logger for the runs; nil means no logging
	Net  *testbed.Net  // nil for runs on this machine alone
	Farm *testbed.Farm // nil unless Net is a farm
	Home string
	Dir  string
}

// NewBench returns a Bench on the client of a farm. If farm is nil, runs use only this machine.
func NewBench(t testing.TB, farm *testbed.Farm) *Bench {
	t.Helper()
	if farm == nil {
		return NewBenchIn(t, nil)
	}
	b := NewBenchIn(t, farm.Net)
	b.Farm = farm
	return b
}

// NewBenchIn returns a Bench on the client of a network. If net is nil, runs use only this machine.
func NewBenchIn(t testing.TB, net *testbed.Net) *Bench {
	t.Helper()
	b := &Bench{T: t, Net: net, Home: t.TempDir(), Dir: t.TempDir()}
	ssh := filepath.Join(b.Home, ".ssh")
	if err := os.Mkdir(ssh, 0o700); err != nil {
		t.Fatal(err)
	}
	if net != nil {
		net.InstallKeys(t, b.Home)
	}
	return b
}

// SaveSites writes the user's own sites file, which is .config/zorilla/sites.toml in b.Home.
func (b *Bench) SaveSites(text string) {
	b.T.Helper()
	dir := filepath.Join(b.Home, ".config", "zorilla")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		b.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sites.toml"), []byte(text), 0o600); err != nil {
		b.T.Fatal(err)
	}
}

// Script writes an executable sh script and returns its path.
func (b *Bench) Script(body string) string {
	b.T.Helper()
	path := filepath.Join(b.Dir, fmt.Sprintf("app-%d.sh", time.Now().UnixNano()))
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body), 0o755); err != nil {
		b.T.Fatal(err)
	}
	return path
}

// File writes n bytes of incompressible data to a file in b.Dir, and returns its path.
func (b *Bench) File(name string, n int64) string {
	b.T.Helper()
	path := filepath.Join(b.Dir, name)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = io.CopyN(f, rand.NewChaCha8([32]byte{1}), n)
		f.Close()
	}
	if err != nil {
		b.T.Fatal(err)
	}
	return path
}

// Sites parses the text of a sites file.
func (b *Bench) Sites(text string) []*sites.Site {
	b.T.Helper()
	sites, err := sites.Parse("sites.toml", []byte(text), rules)
	if err != nil {
		b.T.Fatal(err)
	}
	return useAllCores(sites.List, text)
}

// useAllCores sets UseAll on each site, unless text sets "use". Testbed hosts share their cores with
// everything else on this machine, so they would otherwise appear busy.
func useAllCores(list []*sites.Site, text string) []*sites.Site {
	for _, s := range list {
		s.UseAll = s.UseAll || !strings.Contains(text, "use = ")
	}
	return list
}

// Access returns the login settings of the bench's user.
func (b *Bench) Access() sites.Access {
	a := sites.Access{Log: b.Log, Backends: all.Registry(), Home: b.Home}
	if b.Net != nil {
		a.Dial = b.Net.Dial
		a.OpenPort = b.Net.Listen
	}
	return a
}

// URL returns the ssh URL of a host.
func (b *Bench) URL(h *testbed.Host) string { return "ssh://" + h.User + "@" + h.Addr }

// buildPilot builds the pilot binary in advance if any site is remote. On a busy machine the build takes
// minutes, which must not count towards a test's timeouts. It returns the value for [runner.Config]'s Pilot, which
// is empty if a run can find the binary by itself.
func buildPilot(list []*sites.Site) string {
	if !slices.ContainsFunc(list, provision.IsRemote) {
		return ""
	}
	return builtPilot()
}

var builtPilot = sync.OnceValue(func() string {
	if cache, err := os.UserCacheDir(); err == nil { // a temporary directory; see Main
		if path := hermetic.LinkPilot(cache); path != "" {
			return path
		}
	}

	f := binary.New(binary.Options{})
	defer f.Close()
	f.Find(context.Background(), runtime.GOOS+"/"+runtime.GOARCH) //nolint:errcheck // the run reports the same error with more context
	return ""
})

// Run runs a job and returns the result and its events.
func (b *Bench) Run(job workload.Job, sites string, change func(*runner.Config)) (runner.Result, []record.Event) {
	b.T.Helper()
	var events []record.Event
	opts := runner.Config{
		SelfPilot: true,
		Sites:     b.Sites(sites),
		Access:    b.Access(),
		State:     filepath.Join(b.Dir, "state"),
		Events: func(e record.Event) {
			if o, ok := e.Data.(record.OutputWritten); ok {
				o.Data = append([]byte(nil), o.Data...)
				e.Data = o
			}
			events = append(events, e)
		},
	}
	if change != nil {
		change(&opts)
	}
	job.Out = b.NewOut()
	opts.Pilot = cmp.Or(opts.Pilot, buildPilot(opts.Sites))
	ctx, cancel := context.WithTimeout(b.T.Context(), 4*time.Minute)
	defer cancel()
	r := runner.Run(ctx, opts, job, runner.Options{}, runner.Stopper{})
	if b.T.Failed() || testing.Verbose() {
		for _, e := range events {
			line, _ := record.EncodeEvent(e)
			b.T.Logf("%s", strings.TrimSpace(string(line)))
		}
	}
	return r, events
}

// Stdout returns what a worker printed.
func (b *Bench) Stdout(r runner.Result, rank int) string {
	b.T.Helper()
	data, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(rank), "stdout"))
	if err != nil {
		b.T.Error(err)
	}
	return string(data)
}

// WantOK fails the test unless the run succeeded and has no leftovers.
func WantOK(t testing.TB, r runner.Result) {
	t.Helper()
	if r.Err != nil || r.Outcome != record.OutcomeOK || r.Exit != 0 {
		t.Errorf("run %s: outcome %q, exit %d, error %v; want ok", r.Run, r.Outcome, r.Exit, r.Err)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("run %s: leftovers %v, want none", r.Run, r.Report.Leftovers)
	}
}

// ShortTimeouts returns a configuration change that sets the lease and shortens the SSH timeouts, so that a
// run detects a dead connection sooner.
func ShortTimeouts(lease time.Duration) func(*runner.Config) {
	return func(o *runner.Config) {
		o.Backends = []gat.Backend{local.Backend{}, ssh.Backend{Limits: shell.Limits{Timeout: 2 * time.Second, KeepAlive: time.Second}}}
		o.Lease = lease
	}
}

// Logins counts the logins to a host so far.
func (b *Bench) Logins(h *testbed.Host) int {
	b.T.Helper()
	n, err := h.LoginCount(b.T.Context())
	if err != nil {
		b.T.Fatal(err)
	}
	return n
}

// PeakMemory returns the peak resident memory in bytes, given the contents of /proc/PID/status.
func PeakMemory(status string) int64 {
	for line := range strings.Lines(status) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10
		}
	}
	return 0
}
