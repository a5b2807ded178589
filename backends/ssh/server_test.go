//go:build unix

package ssh_test

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pkg/sftp"
	gossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// server is an SSH server in this process. It runs commands on this machine.
type server struct {
	name      string // the server's address, as host or host:port
	hostKeys  []gossh.Signer
	allow     func(user string, key gossh.PublicKey) bool // nil accepts every key
	shell     func(line string) []string                  // nil means sh -c line
	routes    map[string]*server                          // destinations of direct-tcpip, by address; nil forbids forwarding
	sessions  int                                         // maximum concurrent sessions per connection; 0 means no limit
	noSignals bool                                        // does not forward signals
	noExec    bool                                        // refuses all exec requests
	stuck     bool                                        // accepts exec requests, but starts nothing and never closes the session
	drops     bool                                        // closes a session without an exit status once the script arrives
	sftp      string                                      // "" for normal sftp, "none" for no sftp, or text to send before the sftp protocol
	tries     int                                         // maximum authentication attempts; 0 means 6
	old       bool                                        // supports only algorithms that were common in 2010
	auth      func(*gossh.ServerConfig)                   // changes the authentication settings; may be nil

	mu      sync.Mutex
	offered []string // fingerprints of the keys offered, in order
	conns   int      // connections so far
	user    string   // the user who last offered a key
	lines   []string // the command lines received
	hostAlg string   // host key algorithm of the last connection
}

// serve serves one client. It returns when the connection is closed.
func (s *server) serve(conn net.Conn) {
	defer conn.Close()
	s.mu.Lock()
	s.conns++
	s.mu.Unlock()
	config := &gossh.ServerConfig{
		MaxAuthTries: cmp.Or(s.tries, 6),
		PublicKeyCallback: func(c gossh.ConnMetadata, key gossh.PublicKey) (*gossh.Permissions, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.offered = append(s.offered, gossh.FingerprintSHA256(key))
			s.user = c.User()
			if a, ok := c.(gossh.AlgorithmsConnMetadata); ok {
				s.hostAlg = a.Algorithms().HostKey
			}
			if s.allow != nil && !s.allow(c.User(), key) {
				return nil, errors.New("not this key")
			}
			return nil, nil
		},
	}
	if s.auth != nil {
		s.auth(config)
	}
	if s.old {
		config.KeyExchanges = []string{gossh.InsecureKeyExchangeDH1SHA1}
		config.Ciphers = []string{gossh.InsecureCipherAES128CBC}
	}
	for _, k := range s.hostKeys {
		config.AddHostKey(k)
	}
	_, chans, reqs, err := gossh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { gossh.DiscardRequests(reqs) })
	open := 0
	for nc := range chans {
		switch nc.ChannelType() {
		case "session":
			s.mu.Lock()
			full := s.sessions > 0 && open >= s.sessions
			if !full {
				open++
			}
			s.mu.Unlock()
			if full {
				nc.Reject(gossh.ConnectionFailed, "open failed")
				continue
			}
			ch, reqs, err := nc.Accept()
			if err != nil {
				continue
			}
			wg.Go(func() {
				s.session(ch, reqs)
				s.mu.Lock()
				open--
				s.mu.Unlock()
			})
		case "direct-tcpip":
			var to struct {
				Host  string
				Port  uint32
				Host2 string
				Port2 uint32
			}
			if s.routes == nil || gossh.Unmarshal(nc.ExtraData(), &to) != nil {
				nc.Reject(gossh.Prohibited, "administratively prohibited: open failed")
				continue
			}
			next := s.routes[fmt.Sprintf("%s:%d", to.Host, to.Port)]
			if next == nil {
				nc.Reject(gossh.ConnectionFailed, "Name or service not known")
				continue
			}
			ch, reqs, err := nc.Accept()
			if err != nil {
				continue
			}
			wg.Go(func() { gossh.DiscardRequests(reqs) })
			c := next.connect()
			wg.Go(func() { io.Copy(ch, c); ch.Close() })
			wg.Go(func() { io.Copy(c, ch); c.Close() })
		default:
			nc.Reject(gossh.UnknownChannelType, "no")
		}
	}
}

// connect returns the client's end of a new in-memory connection to the server.
func (s *server) connect() net.Conn {
	a, b := memPipe()
	go s.serve(b) // exits when the connection is closed
	return a
}

func (s *server) session(ch gossh.Channel, reqs <-chan *gossh.Request) {
	if s.stuck {
		go io.Copy(io.Discard, ch) // exits when the connection is closed
		for r := range reqs {
			r.Reply(r.Type == "exec", nil)
		}
		return
	}
	defer ch.Close()
	var cmd *exec.Cmd
	ended := make(chan error, 1)
	for {
		select {
		case err := <-ended:
			status := struct{ N uint32 }{0}
			if x, ok := errors.AsType[*exec.ExitError](err); ok {
				ws := x.Sys().(syscall.WaitStatus)
				if ws.Signaled() {
					name := map[syscall.Signal]string{syscall.SIGKILL: "KILL", syscall.SIGTERM: "TERM"}[ws.Signal()]
					ch.SendRequest("exit-signal", false, gossh.Marshal(struct {
						Signal string
						Core   bool
						Err    string
						Lang   string
					}{Signal: name}))
					return
				}
				status.N = uint32(ws.ExitStatus())
			}
			ch.SendRequest("exit-status", false, gossh.Marshal(status))
			return
		case r, ok := <-reqs:
			if !ok {
				if cmd != nil && !s.noSignals {
					syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
				}
				if cmd != nil {
					<-ended
				}
				return
			}
			switch r.Type {
			case "exec":
				var m struct{ Line string }
				gossh.Unmarshal(r.Payload, &m)
				s.mu.Lock()
				s.lines = append(s.lines, m.Line)
				s.mu.Unlock()
				if s.noExec {
					r.Reply(false, nil)
					continue
				}
				if s.drops {
					r.Reply(true, nil)
					ch.Read(make([]byte, 1))
					return
				}
				argv := []string{"/bin/sh", "-c", m.Line}
				if s.shell != nil {
					argv = s.shell(m.Line)
				}
				cmd = exec.Command(argv[0], argv[1:]...)
				cmd.Stderr = ch.Stderr()
				cmd.Stdout = ch
				cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
				in, _ := cmd.StdinPipe()
				err := cmd.Start()
				r.Reply(err == nil, nil)
				if err != nil {
					return
				}
				go func() { // exits when the channel is closed
					io.Copy(in, ch)
					in.Close()
				}()
				go func() { ended <- cmd.Wait() }()
			case "signal":
				if cmd != nil && !s.noSignals {
					syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
				}
				r.Reply(cmd != nil && !s.noSignals, nil)
			case "subsystem":
				r.Reply(s.sftp != "none", nil)
				if s.sftp == "none" {
					continue
				}
				io.WriteString(ch, s.sftp)
				if srv, err := sftp.NewServer(ch); err == nil {
					go func() { // exits when the channel is closed
						srv.Serve()
						ch.Close()
					}()
				}
			default:
				r.Reply(false, nil)
			}
		}
	}
}

// state is a snapshot of a server's records.
type state struct {
	offered []string
	lines   []string
	conns   int
	user    string
	hostAlg string
}

func (s *server) state() state {
	s.mu.Lock()
	defer s.mu.Unlock()
	return state{slices.Clone(s.offered), slices.Clone(s.lines), s.conns, s.user, s.hostAlg}
}

// accept sets which keys the server accepts, and clears the record of offered keys.
func (s *server) accept(allow func(user string, key gossh.PublicKey) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allow = allow
	s.offered = nil
}

func noKey(string, gossh.PublicKey) bool { return false }

// setup returns a server and a target for it. The target's home directory has a key and lists the server
// in known_hosts.
func setup(t testing.TB, name string) (*server, gat.Target) {
	t.Helper()
	s := &server{name: name, hostKeys: []gossh.Signer{newKey(t, "ed25519")}}
	home := newHome(t)
	addKnownHosts(t, home, s)
	writeKey(t, home, "id_ed25519", newRawKey(t, "ed25519"), "")
	return s, target(t, "ssh://me@"+name, home, s)
}

// target returns a target for the URL text that connects to servers in memory.
func target(t testing.TB, text, home string, servers ...*server) gat.Target {
	t.Helper()
	u, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return gat.Target{Site: "test", URL: u, Home: home, Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
		for _, s := range servers {
			if full(s.name) == addr {
				return s.connect(), nil
			}
		}
		return nil, &net.DNSError{Err: "no such host", Name: addr, IsNotFound: true}
	}}
}

func full(name string) string {
	if strings.Contains(name, ":") {
		return name
	}
	return name + ":22"
}

// login opens a login that is closed when the test ends.
func login(t testing.TB, b ssh.Backend, target gat.Target) gat.Login {
	t.Helper()
	if b.Agent == "" {
		b.Agent = "none"
	}
	l, err := b.Open(t.Context(), target)
	if err != nil {
		t.Fatalf("log in to %s: %v", target.URL, err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// refused checks that a login fails with an error of the class that contains all the substrings, and
// returns that error.
func refused(t testing.TB, b ssh.Backend, target gat.Target, class gat.Class, substrings ...string) error {
	t.Helper()
	if b.Agent == "" {
		b.Agent = "none"
	}
	return gattest.Refused(t, b, target, class, substrings...)
}

func wantIs(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func wantUnknownHost(t testing.TB, err error) {
	t.Helper()
	if !ssh.IsUnknownHost(err) {
		t.Errorf("got error %v, want the error for an unknown host key", err)
	}
}

var fingerprintPattern = regexp.MustCompile(`SHA256:[A-Za-z0-9+/]{43}`)

// checkMessage compares the cause and the hint of err with the golden file. Fingerprints become $KEY.
func checkMessage(t testing.TB, label string, err error, oldnew ...string) {
	t.Helper()
	text := fmt.Sprint(err)
	if e, ok := errors.AsType[*gat.Error](err); ok {
		text = hint.Add(e.Err.Error(), e.Hint)
	}
	text = fingerprintPattern.ReplaceAllLiteralString(text, "$KEY")
	const key = "~/.ssh/id_ecdsa"
	oldnew = append(oldnew, ssh.UnlockHint(runtime.GOOS, key), ssh.UnlockHint("linux", key))
	golden.Check(t, label, text, append(oldnew, shell.HintExpired, "$HINT_EXPIRED")...)
}

func newHome(t testing.TB) string {
	t.Helper()
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, ".ssh"), 0o700); err != nil {
		t.Fatal(err)
	}
	return home
}

// addKnownHosts adds the servers' host keys to the known_hosts file in home.
func addKnownHosts(t testing.TB, home string, servers ...*server) {
	t.Helper()
	for _, s := range servers {
		for _, k := range s.hostKeys {
			addLine(t, home, knownhosts.Line([]string{knownhosts.Normalize(full(s.name))}, k.PublicKey()))
		}
	}
}

func addLine(t testing.TB, home, line string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(home, ".ssh", "known_hosts"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, line); err != nil {
		t.Fatal(err)
	}
}

func newRawKey(t testing.TB, kind string) any {
	t.Helper()
	var key any
	var err error
	switch kind {
	case "ed25519":
		_, key, err = ed25519.GenerateKey(rand.Reader)
	case "ecdsa":
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "rsa":
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	}
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func newKey(t testing.TB, kind string) gossh.Signer { return signerOf(t, newRawKey(t, kind)) }

func signerOf(t testing.TB, raw any) gossh.Signer {
	t.Helper()
	s, err := gossh.NewSignerFromKey(raw)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// writeKey writes a key file to home/.ssh and returns the key's fingerprint.
func writeKey(t testing.TB, home, name string, raw any, passphrase string) string {
	t.Helper()
	block, err := gossh.MarshalPrivateKey(raw, "test")
	if passphrase != "" {
		block, err = gossh.MarshalPrivateKeyWithPassphrase(raw, "test", []byte(passphrase))
	}
	if err != nil {
		t.Fatal(err)
	}
	writePEM(t, filepath.Join(home, ".ssh", name), block)
	return gossh.FingerprintSHA256(signerOf(t, raw).PublicKey())
}

// memPipe returns a buffered in-memory connection. net.Pipe would deadlock, because both sides of SSH
// write first.
func memPipe() (net.Conn, net.Conn) {
	ab := newQueue()
	ba := newQueue()
	return &memConn{ba, ab}, &memConn{ab, ba}
}

type memConn struct{ in, out *queue }

func (c *memConn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *memConn) Write(p []byte) (int, error) { return c.out.write(p) }
func (c *memConn) Close() error                { c.in.close(); c.out.close(); return nil }

func (c *memConn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }
func (c *memConn) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 22} }
func (c *memConn) SetDeadline(time.Time) error      { return errors.New("no deadlines") }
func (c *memConn) SetReadDeadline(time.Time) error  { return errors.New("no deadlines") }
func (c *memConn) SetWriteDeadline(time.Time) error { return errors.New("no deadlines") }

type queue struct {
	mu     sync.Mutex
	change *sync.Cond
	data   []byte
	closed bool
}

func newQueue() *queue {
	q := &queue{}
	q.change = sync.NewCond(&q.mu)
	return q
}

func (q *queue) read(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.data) == 0 && !q.closed {
		q.change.Wait()
	}
	if len(q.data) == 0 {
		return 0, io.EOF
	}
	n := copy(p, q.data)
	q.data = q.data[n:]
	q.change.Broadcast()
	return n, nil
}

func (q *queue) write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.data) > 1<<20 && !q.closed {
		q.change.Wait()
	}
	if q.closed {
		return 0, io.ErrClosedPipe
	}
	q.data = append(q.data, p...)
	q.change.Broadcast()
	return len(p), nil
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.change.Broadcast()
}
