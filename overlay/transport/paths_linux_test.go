package transport_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"golang.org/x/sys/unix"
)

// If hubEnv is set, the test binary runs as a hub. The value is the hub's socket and the session's pin. If
// relayEnv is set, the binary runs as a plain TCP relay to that address.
const (
	hubEnv   = "ZORILLA_TRANSPORT_HUB"
	relayEnv = "ZORILLA_TRANSPORT_RELAY"
)

func TestMain(m *testing.M) {
	if next := os.Getenv(relayEnv); next != "" {
		if err := runRelay(next); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if args := os.Getenv(hubEnv); args != "" {
		if err := runHub(strings.Fields(args)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	load.Oversubscribe()
	os.Exit(m.Run())
}

// runHub runs a hub. It prints its listening address, connects to each address on standard input, and
// exits at the end of the input.
func runHub(args []string) error {
	pin, err := ca.ParsePin(args[1])
	if err != nil {
		return err
	}
	e, err := transport.New(transport.Config{Join: &ca.JoinRequest{Pin: pin, Token: "hub", Secret: secret}})
	if err != nil {
		return err
	}
	defer e.Close()
	go func() {
		for range e.Events() {
		}
	}()
	local, err := net.Listen("unix", args[0])
	if err != nil {
		return err
	}
	public, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go e.Serve(context.Background(), local, transport.Local)
	go e.Serve(context.Background(), public, transport.TCP)
	fmt.Println(public.Addr())
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		conn, err := net.Dial("tcp", in.Text())
		if err != nil {
			return err
		}
		p, err := e.Connect(context.Background(), conn, transport.TCP, transport.Options{})
		if err != nil {
			return err
		}
		fmt.Println(p.ID)
	}
	return nil
}

// hubProcess is a hub in a process of its own.
type hubProcess struct {
	id     wire.NodeID
	tcp    string
	cmd    *exec.Cmd
	in     io.WriteCloser
	output *bufio.Scanner
}

// startHub starts a hub and admits it.
func startHub(b *testing.B, launcher *testNode, a *ca.Authority) *hubProcess {
	b.Helper()
	h := &hubProcess{cmd: exec.Command(os.Args[0])}
	socket := filepath.Join(b.TempDir(), "s")
	h.cmd.Env = append(os.Environ(), hubEnv+"="+socket+" "+a.Pin().String())
	h.cmd.Stderr = os.Stderr
	var err error
	if h.in, err = h.cmd.StdinPipe(); err != nil {
		b.Fatal(err)
	}
	out, err := h.cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := h.cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { h.stop(b) })
	h.output = bufio.NewScanner(out)
	h.tcp = h.line(b)
	conn, err := net.Dial("unix", socket)
	if err != nil {
		b.Fatal(err)
	}
	h.id = connect(b, launcher, conn, transport.Local, transport.Options{Admit: true}).ID
	conn.Close() // the benchmark uses only TCP carriers
	launcher.waitDown(h.id, 0)
	return h
}

// runRelay prints its listening address, and relays one connection to next within the kernel. No hub can
// be cheaper than that.
func runRelay(next string) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	from, err := l.Accept()
	if err != nil {
		return err
	}
	to, err := net.Dial("tcp", next)
	if err != nil {
		return err
	}
	go io.Copy(from, to)
	_, err = io.Copy(to, from)
	to.Close()
	return err
}

// startRelay starts a plain relay to next, and returns the relay's address and process ID.
func startRelay(b *testing.B, next string) (address string, pid int) {
	b.Helper()
	r := &hubProcess{cmd: exec.Command(os.Args[0])}
	r.cmd.Env = append(os.Environ(), relayEnv+"="+next)
	r.cmd.Stderr = os.Stderr
	out, err := r.cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := r.cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = r.cmd.Process.Kill() // the relay may still be waiting for its connection
		_ = r.cmd.Wait()
	})
	r.output = bufio.NewScanner(out)
	return r.line(b), r.cmd.Process.Pid
}

func (h *hubProcess) line(b *testing.B) string {
	b.Helper()
	if !h.output.Scan() {
		b.Fatal("the hub process has exited")
	}
	return h.output.Text()
}

// connectTo connects the hub to another hub.
func (h *hubProcess) connectTo(b *testing.B, other *hubProcess) {
	b.Helper()
	fmt.Fprintln(h.in, other.tcp)
	if got := h.line(b); got != other.id.String() {
		b.Fatalf("connected to %s, want %s", got, other.id)
	}
}

func (h *hubProcess) stop(b *testing.B) {
	if h.in == nil {
		return
	}
	h.in.Close()
	h.in = nil
	if err := h.cmd.Wait(); err != nil {
		b.Errorf("hub: %v", err)
	}
}

// cpu returns the total processor time that the processes have used. Process ID 0 means this process.
func cpu(b *testing.B, pids ...int) time.Duration {
	b.Helper()
	var sum time.Duration
	for _, pid := range pids {
		clock := int32(unix.CLOCK_PROCESS_CPUTIME_ID)
		if pid != 0 {
			clock = ^int32(pid)<<3 | 2 // see clock_getcpuclockid(3)
		}
		var t unix.Timespec
		if err := unix.ClockGettime(clock, &t); err != nil {
			b.Fatal(err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum
}

// BenchmarkPaths compares paths over the loopback interface in one run:
//
//   - the throughput of a direct bulk stream and of plain TLS;
//   - the processor time of a direct stream and of one over two hubs, each in its own process;
//   - the time that each hub adds to a round trip of 64 bytes.
//
// Plain TLS over two plain relays is the baseline for two additional hops. The paths are measured in turn,
// after the bulk streams have opened their lanes.
//
//	go test ./overlay/transport -run '^$' -bench Paths -benchtime 1x
func BenchmarkPaths(b *testing.B) {
	const (
		size  = 256 << 20
		turns = 7
	)
	a := authority(b)
	id := identity(b, a, wire.RoleLauncher, "home")
	signer := a.Signer(id)
	addToken(b, signer, ca.Token{Name: "hub", Role: wire.RoleHub, Site: "das5", Joins: 2})
	done := make(chan struct{})
	handlers := map[wire.StreamKind]transport.Handler{
		wire.StreamFetch: echo,
		wire.StreamOutput: func(_ context.Context, s *transport.Stream) {
			buf := make([]byte, 256<<10)
			for n := 0; ; {
				k, err := s.Read(buf)
				if n += k; n >= size {
					n -= size
					done <- struct{}{}
				}
				if err != nil {
					return
				}
			}
		},
	}
	x := start(b, transport.Config{Identity: id, Signer: signer})
	near := start(b, transport.Config{Identity: identity(b, a, wire.RolePilot, "das5"), Handlers: handlers})
	one := start(b, transport.Config{Identity: identity(b, a, wire.RolePilot, "das5"), Handlers: handlers})
	two := start(b, transport.Config{Identity: identity(b, a, wire.RolePilot, "das5"), Handlers: handlers})
	first := startHub(b, x, a)
	second := startHub(b, x, a)
	first.connectTo(b, second)
	tcp := func(n *testNode, address string) {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			b.Fatal(err)
		}
		connect(b, n, conn, transport.TCP, transport.Options{})
	}
	connect(b, x, listen(b, near, transport.TCP)(), transport.TCP, transport.Options{})
	tcp(x, first.tcp)
	tcp(one, first.tcp)
	tcp(two, second.tcp)
	x.SetRoutes(map[wire.NodeID][]wire.NodeID{first.id: {first.id}, second.id: {first.id, second.id}})
	x.SetHubs(one.ID(), []wire.NodeID{first.id})
	x.SetHubs(two.ID(), []wire.NodeID{second.id})

	// A variant is one path under test, with the processes on it.
	type variant struct {
		name string
		w    io.Writer
		done <-chan struct{}
		pids []int

		times []time.Duration
		used  []time.Duration // processor time of all processes
		ends  []time.Duration // processor time of this process
	}
	here := []int{0}
	hubs := []int{0, first.cmd.Process.Pid, second.cmd.Process.Pid}
	plain, plainDone := plainTLSBlocks(b, size)
	bare := append([]int(nil), here...)
	relayed, relayedDone := plainTLSBlocks(b, size, func(address string) string {
		for range 2 {
			var pid int
			address, pid = startRelay(b, address)
			bare = append(bare, pid)
		}
		return address
	})
	variants := []*variant{
		{name: "plain TLS", w: plain, done: plainDone, pids: here},
		{name: "direct", w: open(b, x, near.ID(), wire.StreamOutput), done: done, pids: here},
		{name: "bare relays", w: relayed, done: relayedDone, pids: bare},
		{name: "one hub", w: open(b, x, one.ID(), wire.StreamOutput), done: done, pids: hubs},
		{name: "two hubs", w: open(b, x, two.ID(), wire.StreamOutput), done: done, pids: hubs},
	}
	block := make([]byte, 256<<10)
	send := func(w *variant) {
		for range size / len(block) {
			if _, err := w.w.Write(block); err != nil {
				b.Fatal(err)
			}
		}
		<-w.done
	}
	for _, w := range variants {
		send(w) // opens the lanes
	}
	for b.Loop() {
		for range turns {
			for _, w := range variants {
				begin := time.Now()
				used := cpu(b, w.pids...)
				ends := cpu(b, here...)
				send(w)
				w.times = append(w.times, time.Since(begin))
				w.used = append(w.used, cpu(b, w.pids...)-used)
				w.ends = append(w.ends, cpu(b, here...)-ends)
			}
		}
	}
	median := func(d []time.Duration) float64 {
		slices.Sort(d)
		return d[len(d)/2].Seconds()
	}
	const gb = float64(size) / 1e9
	for _, w := range variants {
		b.Logf("%-11s  best %5.0f MB/s, median %5.0f MB/s; %.2f CPU-s/GB, of which %.2f at the ends", w.name,
			gb*1e3/slices.Min(w.times).Seconds(), gb*1e3/median(w.times), median(w.used)/gb, median(w.ends)/gb)
	}
	b.ReportMetric(slices.Min(variants[0].times).Seconds()/slices.Min(variants[1].times).Seconds(), "direct/TLS")
	b.ReportMetric(median(variants[0].used)/median(variants[1].used), "TLS-CPU/direct-CPU")
	b.ReportMetric(median(variants[2].used)/median(variants[0].used), "2relays-CPU/TLS-CPU")
	b.ReportMetric(median(variants[4].used)/median(variants[1].used), "2hubs-CPU/direct-CPU")

	// Measure round trips, both before and after the streams have moved to lanes.
	for _, lanes := range []bool{false, true} {
		var trips [3]float64
		for i, to := range []*testNode{near, one, two} {
			s := open(b, x, to.ID(), wire.StreamFetch)
			if lanes {
				timeRoundTrips(b, s, make([]byte, 64<<10), 64)
			}
			trips[i] = median(timeRoundTrips(b, s, make([]byte, 64), 2000)) * 1e6
			s.Close()
		}
		on := "carriers"
		if lanes {
			on = "lanes"
		}
		b.Logf("round trip of 64 bytes on %s: direct %.0f, one hub %.0f, two hubs %.0f microseconds", on, trips[0], trips[1], trips[2])
		b.ReportMetric((trips[2]-trips[0])/2, "us-per-hub-on-"+on)
	}
	b.ReportMetric(0, "ns/op")
}

// timeRoundTrips sends a block to an echo handler repeatedly, and returns the time of each round trip.
func timeRoundTrips(b *testing.B, s io.ReadWriter, block []byte, rounds int) []time.Duration {
	b.Helper()
	took := make([]time.Duration, rounds)
	for i := range took {
		begin := time.Now()
		if _, err := s.Write(block); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(s, block); err != nil {
			b.Fatal(err)
		}
		took[i] = time.Since(begin)
	}
	return took
}
