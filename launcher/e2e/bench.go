package e2e

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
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
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot"
)

// Main is the TestMain of a package whose tests run jobs: the test program is also the
// pilot of the local site, the helper of a backend, or a launcher of its own.
func Main(m *testing.M) {
	if pilot.Answers(os.Args[0]) {
		os.Exit(pilot.Main(os.Args)) // the local site's pilot, where no binary is at hand
	}
	if status, played := all.Role(); played {
		os.Exit(status)
	}
	if text := os.Getenv(childEnv); text != "" {
		os.Exit(childMain(text))
	}
	_ = os.Unsetenv("SSH_AUTH_SOCK") // keys are those that a test has
	os.Exit(testbed.Main(m))
}

// Bench is a user at the client of a network: a home with keys, a place for
// results, and the events of a run.
type Bench struct {
	T    testing.TB
	Log  *slog.Logger  // of the runs; nil is silent
	Net  *testbed.Net  // nil for runs on this machine alone
	Farm *testbed.Farm // if it is one
	Home string
	Dir  string
}

// NewBench is a user at a farm's client; nil is this machine alone.
func NewBench(t testing.TB, farm *testbed.Farm) *Bench {
	t.Helper()
	if farm == nil {
		return NewBenchIn(t, nil)
	}
	b := NewBenchIn(t, farm.Net)
	b.Farm = farm
	return b
}

// NewBenchIn is a user at a network's client; nil is this machine alone.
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

// Script writes an executable sh script and returns its path.
func (b *Bench) Script(body string) string {
	b.T.Helper()
	path := filepath.Join(b.Dir, fmt.Sprintf("app-%d.sh", time.Now().UnixNano()))
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body), 0o755); err != nil {
		b.T.Fatal(err)
	}
	return path
}

// File writes a file of the user's, of n bytes that do not compress, and returns its path.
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

// Sites reads a sites file.
func (b *Bench) Sites(text string) []*sites.Site {
	b.T.Helper()
	sites, err := sites.Parse("sites.toml", []byte(text), rules)
	if err != nil {
		b.T.Fatal(err)
	}
	return takeAll(sites.List, text)
}

// takeAll has sites give all that they have unless a test says otherwise: the hosts of a testbed
// share their cores with all else that this machine does.
func takeAll(list []*sites.Site, text string) []*sites.Site {
	for _, s := range list {
		s.UseAll = s.UseAll || !strings.Contains(text, "use = ")
	}
	return list
}

// Access is how the bench's user logs in.
func (b *Bench) Access() sites.Access {
	a := sites.Access{Log: b.Log, Backends: all.Registry(), Home: b.Home}
	if b.Net != nil {
		a.Dial = b.Net.Dial
	}
	return a
}

// URL is how to log in to a host.
func (b *Bench) URL(h *testbed.Host) string { return "ssh://" + h.User + "@" + h.Addr }

// buildPilot has the pilot built that hosts of sites need. On a busy machine that takes minutes,
// which are not to count for what a test waits for.
func buildPilot(list []*sites.Site) {
	if slices.ContainsFunc(list, provision.IsRemote) {
		pilotBuilt()
	}
}

var pilotBuilt = sync.OnceFunc(func() {
	f := binary.New(binary.Options{})
	defer f.Close()
	f.Find(context.Background(), runtime.GOOS+"/"+runtime.GOARCH) //nolint:errcheck // the run says it better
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
	buildPilot(opts.Sites)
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

// WantOK fails the test unless all went well and nothing is left.
func WantOK(t testing.TB, r runner.Result) {
	t.Helper()
	if r.Err != nil || r.Outcome != record.OutcomeOK || r.Exit != 0 {
		t.Errorf("run %s: outcome %q, exit %d, error %v; want ok", r.Run, r.Outcome, r.Exit, r.Err)
	}
	if len(r.Report.Leftovers) > 0 {
		t.Errorf("run %s: leftovers %v", r.Run, r.Report.Leftovers)
	}
}

// Impatient makes a run see sooner that a connection is dead.
func Impatient(lease time.Duration) func(*runner.Config) {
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

// Long reports whether tests may take long.
func Long() bool { return os.Getenv("ZORILLA_LONG") != "" }

// Peak returns the most memory that a process has had resident, in bytes.
func Peak(status string) int64 {
	for line := range strings.Lines(status) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10
		}
	}
	return 0
}
