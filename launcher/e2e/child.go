package e2e

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// childEnv is the environment variable that makes the test binary act as a launcher. It holds a [Child] as
// JSON.
const childEnv = "ZORILLA_TEST_CHILD"

// A Child describes the job of a launcher that runs in a separate process.
type Child struct {
	App        string
	Args       []string
	Workers    int
	Min        int
	Sites      string
	Home       string
	Out        string
	State      string
	Lease      time.Duration
	AgentLease time.Duration
	Poll       time.Duration // scheduler poll interval; a nonzero value also enables all backends
	Listen     string        // see [runner.Config].Listen
	Quiet      bool          // omit the data from output events

	Only         []string          // sites to which the job is restricted; empty means all
	StartTimeout time.Duration     // timeout for the first output of all workers; zero means one minute
	Names        map[string]string // addresses of the network's hosts; set by StartChild

	// Pilots, if not zero, makes the launcher start a session with that many pilots. It submits the job when
	// they have been up for the duration Settle.
	Pilots int
	Settle time.Duration

	Events func(record.Event) `json:"-"` // receives the launcher's events, one at a time; may be nil
}

// childMain runs a job, in the network of a farm's client, and prints its events.
func childMain(text string) int {
	var c Child
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}

	file, err := sites.Parse("sites.toml", []byte(c.Sites), rules)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}

	o := runner.Config{Sites: useAllCores(file.List, c.Sites), Access: sites.Access{Home: c.Home}, State: c.State, SelfPilot: true}
	ShortTimeouts(c.Lease)(&o)
	o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(addr)
		if err == nil && c.Names[host] != "" {
			addr = net.JoinHostPort(c.Names[host], port)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}

	o.AgentLease = c.AgentLease
	o.Poll = c.Poll
	o.Listen = c.Listen
	if c.Poll > 0 {
		o.Backends = all.Registry()
	}

	var printing sync.Mutex // a session and its job emit events independently
	o.Events = func(e record.Event) {
		printing.Lock()
		defer printing.Unlock()
		if o, ok := e.Data.(record.OutputWritten); ok && c.Quiet {
			o.Data = nil
			e.Data = o
		}
		line, err := record.EncodeEvent(e)
		if err == nil {
			_, _ = os.Stdout.Write(line)
		}
	}

	ctx := context.Background()
	job := workload.Job{App: c.App, Args: c.Args, Workers: c.Workers, Min: c.Min, Sites: c.Only, Out: c.Out}
	if c.Pilots == 0 {
		return runner.Run(ctx, o, job, runner.Options{}, runner.Stopper{}).Exit
	}

	o.Request.Size.Workers = c.Pilots
	o.Request.Idle = time.Hour
	s, err := runner.Up(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	defer s.Down(true)
	for !PilotsAreUp(s, c.Pilots) { // the parent's StartTimeout limits the wait
		<-time.After(time.Second)
	}
	<-time.After(c.Settle)
	return s.RunJob(ctx, job, runner.Options{Events: o.Events}, runner.Stopper{}).Exit
}

// PilotsAreUp reports whether a session has n pilots. A session without jobs does not replace a pilot that
// has failed to connect, so one such pilot of each site counts as well.
func PilotsAreUp(s *runner.Runner, n int) bool {
	info := s.Info()
	for _, site := range info.Sites {
		if site.Reason != "" && site.Queued == 0 && site.Up == site.Wanted-1 {
			n--
		}
	}
	return len(info.Pilots) >= n
}

// Launcher is a running launcher in a separate process.
type Launcher struct {
	b            *Bench
	Cmd          *exec.Cmd
	Session      string
	Out          string
	Started      time.Time
	stdoutClosed chan struct{} // closed when its standard output has ended
	Stderr       strings.Builder
}

// StartChild starts a launcher in a process of its own and waits until its first workers have
// printed something.
func (b *Bench) StartChild(c Child) *Launcher {
	b.T.Helper()
	c.Home = b.Home
	c.Out = filepath.Join(b.Dir, "out")
	c.State = filepath.Join(b.Dir, "state")
	c.Names = b.Net.Names()
	buildPilot(b.Sites(c.Sites))

	text, err := json.Marshal(c)
	if err != nil {
		b.T.Fatal(err)
	}

	self, err := os.Executable()
	if err != nil {
		b.T.Fatal(err)
	}

	x := &Launcher{b: b, Out: c.Out, Started: time.Now(), stdoutClosed: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	x.Cmd = b.Net.Command(ctx, self)
	x.Cmd.Env = append(os.Environ(), childEnv+"="+string(text))
	x.Cmd.Stderr = &x.Stderr
	out, err := x.Cmd.StdoutPipe()
	if err != nil {
		b.T.Fatal(err)
	}
	if err := x.Cmd.Start(); err != nil {
		b.T.Fatal(err)
	}

	events := make(chan record.Event)
	go func() {
		defer close(x.stdoutClosed)
		defer close(events)
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			if e, err := record.DecodeEvent(lines.Bytes()); err == nil {
				if c.Events != nil {
					c.Events(e)
				}
				events <- e
			}
		}
	}()

	b.T.Cleanup(func() {
		cancel()
		for range events { // drain the events, which have no reader after a failure
		}
		<-x.stdoutClosed
	})

	printed := make(map[int]bool)
	timeout := load.After(cmp.Or(c.StartTimeout, time.Minute))
	for len(printed) < cmp.Or(c.Min, c.Workers) {
		select {
		case e, ok := <-events:
			if !ok {
				b.T.Fatalf("the launcher exited after output from only %d workers: %s", len(printed), x.Stderr.String())
			}
			x.Session = e.Run
			if o, ok := e.Data.(record.OutputWritten); ok {
				printed[o.Rank] = true
			}
		case <-timeout:
			b.T.Fatalf("got output from %d workers before the timeout, want %d", len(printed), c.Workers)
		}
	}

	go func() {
		for range events {
		}
	}()
	return x
}

// Wait waits for the launcher to exit, and fails the test after the timeout within.
func (l *Launcher) Wait(within time.Duration) error {
	l.b.T.Helper()
	select {
	case <-l.stdoutClosed:
		return l.Cmd.Wait()
	case <-load.After(within):
		l.b.T.Fatalf("the launcher is still running after %v", within)
		return nil
	}
}
