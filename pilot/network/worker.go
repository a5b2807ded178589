package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

// flushTimeout is the timeout for delivering the data that an exited worker has sent.
const flushTimeout = 10 * time.Second

// A Worker is one attempt's endpoint in its job's network. A nil Worker represents the host's network, and
// supports all methods except SocketPair, Serve, DialPilot, ServePilots, BeforeAccept and Hosts.
type Worker struct {
	job      *job
	self     wire.Attempt
	driver   attachment
	attached chan struct{} // closed once driver is set; the driver's goroutines start earlier
	ctx      context.Context
	cancel   context.CancelFunc
	queries  chan struct{} // semaphore for queries to the host's name server

	mu       sync.Mutex
	services map[netip.AddrPort]Service
	outboxes map[int]chan []byte     // queued datagrams, by destination rank
	outside  map[uint16]*net.UDPConn // the host's sockets, by the worker's port

	servePilot   func(net.Conn, transport.Peer)
	beforeAccept func(context.Context, uint16)
}

// A Service returns the connection to which a worker's connection is forwarded. An error refuses the
// worker's connection.
type Service = func(context.Context) (net.Conn, error)

// Options restrict a worker's network. All workers of a job on one pilot must have the same options.
type Options struct {
	// Namespaces selects package netns as the driver, which is the only one that a program cannot bypass.
	Namespaces bool
	// Closed refuses all traffic and name queries that would leave the job. It needs Namespaces.
	Closed bool
}

// ErrNoNamespaces reports that a host cannot provide [Options.Namespaces].
var ErrNoNamespaces = errors.New("cannot create the network of a sandbox")

// Join adds an attempt to the network of its job. It fails if the attempt is lost or replaced, or if this
// host supports no private networks. The caller must close the Worker.
func (n *Node) Join(r *roster.Roster, self wire.Attempt, o Options) (*Worker, error) {
	if table, _ := r.Table(); !isCurrentAttempt(table, self) {
		return nil, errors.New("a newer attempt has replaced this worker")
	}
	j, err := n.job(r, o)
	if err != nil {
		return nil, fmt.Errorf("set up the job's network: %w", err)
	}
	return j.add(self)
}

// Isolate returns the only worker of a new closed network, which reaches nothing but the services of
// [Worker.Serve]. Its connections last until ctx ends. The caller must close the Worker.
func (n *Node) Isolate(ctx context.Context) (*Worker, error) {
	j, err := n.newJob(ctx, 1, Options{Namespaces: true, Closed: true})
	if err != nil {
		return nil, err
	}
	return j.add(wire.Attempt{})
}

func (j *job) add(self wire.Attempt) (_ *Worker, err error) {
	w := &Worker{job: j, self: self, attached: make(chan struct{}), queries: make(chan struct{}, maxQueries),
		services: make(map[netip.AddrPort]Service), outboxes: make(map[int]chan []byte), outside: make(map[uint16]*net.UDPConn)}
	w.ctx, w.cancel = context.WithCancel(j.ctx)
	if w.driver, err = j.attach(w.ctx, int(self.Rank), router{w}); err != nil {
		w.cancel()
		return nil, fmt.Errorf("connect the worker to the job's network: %w", err)
	}
	close(w.attached)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.workers[int(self.Rank)] = w
	return w, nil
}

// Flush waits until the data that the worker's exited processes have sent is delivered, because the pilot
// may exit soon. It waits at most 10 seconds.
func (w *Worker) Flush(ctx context.Context) {
	if w == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	for _, c := range w.job.allConnections() {
		if c.worker == w {
			select {
			case <-c.Flushed():
			case <-ctx.Done():
			}
		}
	}
}

// Close takes the worker out of the network.
func (w *Worker) Close() {
	if w == nil {
		return
	}
	w.job.mu.Lock()
	if rank := int(w.self.Rank); w.job.workers[rank] == w {
		delete(w.job.workers, rank)
	}
	w.job.mu.Unlock()
	w.driver.Close()
	w.cancel()
}

// Entry returns the specification that package enter needs to start a program in the worker's network.
func (w *Worker) Entry() enter.Spec {
	if w == nil {
		return enter.Spec{}
	}
	return w.driver.Entry()
}

// Environ returns env with the variables that programs need in the worker's network. Existing variables
// keep their values, except HOSTNAME.
func (w *Worker) Environ(env []string) []string {
	if w == nil || w.job.roster == nil {
		return env
	}

	table, _ := w.job.roster.Table()
	m := table.Member(int(w.self.Rank))
	defaults := []string{
		"NCCL_IB_DISABLE=1", "UCX_TLS=^ib", "FI_PROVIDER=tcp", // disable InfiniBand, which does not reach the other sites
		"NCCL_HOSTID=" + m.Site + "/" + m.Host, // name the real host, so that NCCL uses shared memory and GPU links between workers with different host names
	}
	if _, err := os.Stat("/var/run/nscd/socket"); err == nil {
		// Makes glibc bypass nscd, which does not know the workers' names.
		defaults = append(defaults, "LOCALDOMAIN="+strings.Join(w.job.search, " "))
	}

	index := func(name string) int {
		return slices.IndexFunc(env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") })
	}
	env = slices.Clone(env)
	for _, kv := range defaults {
		if name, _, _ := strings.Cut(kv, "="); index(name) < 0 {
			env = append(env, kv)
		}
	}

	if i := index("HOSTNAME"); i >= 0 {
		env[i] = "HOSTNAME=" + roster.Name(int(w.self.Rank))
	}
	return env
}

// Dial connects to a port of the worker, on its address or its localhost.
func (w *Worker) Dial(ctx context.Context, port uint16) (net.Conn, error) {
	if w == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", "localhost:"+strconv.Itoa(int(port)))
	}
	return w.driver.DialOwn(ctx, port)
}

// SocketPair returns two connected Unix sockets of the worker's network namespace, one of them as a file for the
// worker. It needs [Options.Namespaces]. Through a socket of the host's namespace, a program could list the host's
// addresses and take the name of an abstract socket.
func (w *Worker) SocketPair() (*net.UnixConn, *os.File, error) {
	driver, ok := w.driver.(interface {
		SocketPair() (a, b *os.File, err error)
	})
	if !ok {
		return nil, nil, ErrNoNamespaces
	}
	ours, theirs, err := driver.SocketPair()
	if err != nil {
		return nil, nil, err
	}
	defer ours.Close()
	c, err := net.FileConn(ours)
	if err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return c.(*net.UnixConn), theirs, nil
}

// Serve routes the worker's connections to host and port to s. host must be "zorilla" or "localhost".
func (w *Worker) Serve(host string, port uint16, s Service) error {
	at := netip.AddrPortFrom(pilotAddr(), port)
	switch host {
	case pilotName: // the address above
	case "localhost":
		at = sock.Localhost(port)
		if err := w.driver.Divert(port); err != nil {
			return fmt.Errorf("serve %v: %w", at, err)
		}
	default:
		return fmt.Errorf("%q is not a host name of the pilot", host)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.services[at] = s
	return nil
}

// DialPilot connects to the remote pilot that runs the worker with the given rank. Unlike a stream, the
// connection survives a broken link, as the connections of programs do.
func (w *Worker) DialPilot(ctx context.Context, rank int) (net.Conn, error) {
	r := w.request(kindConnect, rank)
	r.ToPilot = true
	ours, theirs := net.Pipe()
	answered := make(chan error, 2)
	go func() {
		answered <- w.connectRemote(ctx, r, func() (net.Conn, error) {
			answered <- nil
			return theirs, nil
		})
	}()
	if err := <-answered; err != nil {
		return nil, err
	}
	return ours, nil
}

// ServePilots sets the handler for the connections of [Worker.DialPilot], which any pilot of the job may
// open. serve must close them.
func (w *Worker) ServePilots(serve func(c net.Conn, from transport.Peer)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.servePilot = serve
}

// BeforeAccept sets a function that is called before another worker's connection to a TCP port of this worker. A
// proxy, such as QEMU, can then start to listen on that port.
func (w *Worker) BeforeAccept(prepare func(ctx context.Context, port uint16)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.beforeAccept = prepare
}

// dialFrom connects to a port of the worker, on behalf of the worker with the address from.
func (w *Worker) dialFrom(ctx context.Context, from netip.AddrPort, port uint16) (net.Conn, error) {
	w.mu.Lock()
	prepare := w.beforeAccept
	w.mu.Unlock()
	if prepare != nil {
		prepare(ctx, port)
	}
	return w.driver.Dial(ctx, from, port)
}

// Hosts returns the names of the pilot and of at most limit workers, in the format of /etc/hosts. The worker's own
// name is always included.
func (w *Worker) Hosts(limit int) string {
	var b strings.Builder
	fmt.Fprintln(&b, pilotAddr(), pilotName)
	for rank := range w.job.size {
		if rank < limit || rank == int(w.self.Rank) {
			fmt.Fprintln(&b, roster.Addr(rank), roster.Name(rank))
		}
	}
	return b.String()
}

// attemptAddr returns the network address of an attempt's port.
func attemptAddr(a wire.Attempt, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(roster.Addr(int(a.Rank)), port)
}

// router adapts a Worker to [sock.Router], which receives the worker's intercepted traffic.
type router struct{ *Worker }

var _ sock.Router = router{}

// ListensOnDemand implements [sock.Router].
func (r router) ListensOnDemand() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.beforeAccept != nil
}
