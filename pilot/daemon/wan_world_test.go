//go:build linux

package daemon

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// wanWorld is a world on an emulated wide-area network. Its hubs and pilots are the real binary on testbed
// hosts. The primary runs in this process, and reaches the hubs over ssh from the client host.
type wanWorld struct {
	*world
	net  *testbed.WAN
	base string
}

// hostProgram is the path of the pilot binary on the hosts.
const hostProgram = "/usr/local/bin/zorilla-pilot"

// hostUser and hostUID identify the user that runs the agents on the hosts.
const hostUser, hostUID = "alice", 20001

// newWANWorld creates the network and installs the pilot binary on its hosts. A nil log discards the primary's
// messages.
func newWANWorld(t *testing.T, log *slog.Logger, places ...testbed.Place) *wanWorld {
	t.Helper()
	net := testbed.WideArea(t, places...) // call this first, because it may skip the test
	w := &wanWorld{world: newLoggedWorld(t, log), net: net, base: filepath.Join("/tmp", disk.BaseName(hostUID))}
	pilots := binary.New(binary.Options{})
	defer pilots.Close()
	binary, err := pilots.Find(t.Context(), "linux/"+runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(binary.Path)
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range net.Hosts() {
		if err := h.WriteFile(hostProgram, program, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			w.showLogs()
		}
	})
	return w
}

// showLogs prints the last lines of the agents' logs.
func (w *wanWorld) showLogs() {
	for _, h := range w.net.Hosts() {
		out, err := h.Exec(context.Background(), "sh", "-c", "tail -n 40 "+w.base+"/s-*/log-* /tmp/kept/log-* 2>/dev/null; :")
		if err == nil && len(out) > 0 {
			w.t.Logf("agents on %s:\n%s", h.Name, out)
		}
	}
}

// site is one site of the session: its hub, and the token with which its pilots join.
type site struct {
	*testbed.Site
	hub     *pilotProcess
	id      wire.NodeID // the hub's node ID
	address string      // the address on which the hub listens for the site's pilots
	token   wire.Token
}

// startHub starts a hub on the head of a site, and connects to it over ssh.
func (w *wanWorld) startHub(ctx context.Context, at *testbed.Site) (*site, error) {
	s := &site{Site: at, token: wire.Token{Name: rand.Text(), Secret: secret(), Role: wire.RolePilot, Joins: 1000, TTL: time.Hour}}
	admit := ca.Token{Name: rand.Text(), Secret: secret(), Role: wire.RoleHub, Site: at.Name, Joins: 1}
	if err := w.signer.AddToken(admit); err != nil {
		return nil, err
	}
	b := w.bootOn(at.Head, at.Name, wire.RoleHub, admit.Name, admit.Secret)
	b.Socket = "hub.sock"
	var err error
	if s.hub, err = w.startOn(at.Head, b); err != nil {
		return nil, err
	}
	socket := filepath.Join(w.base, sessiondir.Name(session), b.Socket)
	if _, err := at.Head.Exec(ctx, "sh", "-c", `until [ -S "$0" ]; do sleep 0.05; done`, socket); err != nil {
		return nil, fmt.Errorf("wait for the hub of %s: %w", at.Name, err)
	}
	bridge := w.net.Command(context.WithoutCancel(ctx), "ssh", "-F", w.net.SSHConfig, at.Head.Name, hostProgram+" attach "+socket)
	conn, err := newPipeConn(bridge)
	if err != nil {
		return nil, err
	}
	peer, err := w.ep.Connect(ctx, conn, transport.Local, transport.Options{Admit: true})
	if err != nil {
		return nil, fmt.Errorf("connect to the hub of %s: %w", at.Name, err)
	}
	s.id = peer.ID
	w.agent.Do(func(now mono.Instant, n *core.Node) { n.Admit(now, at.Name, []wire.Token{s.token}) })
	host := at.Head.InnerAddr
	if host == "" {
		host = at.Head.Addr
	}
	s.address, err = w.listenAt(ctx, s.id, host)
	return s, err
}

// listenAt asks a hub to listen for its site's pilots, and returns the address.
func (w *wanWorld) listenAt(ctx context.Context, hub wire.NodeID, host string) (string, error) {
	s, err := w.ep.OpenStream(ctx, hub, wire.StreamListen)
	if err != nil {
		return "", err
	}
	defer s.Close()
	s.SetDeadline(time.Now().Add(testTimeout))
	if err := wire.WriteFrame(s, &wire.Listen{Host: host}); err != nil {
		return "", err
	}
	m, err := wire.ReadFrame(s, 0)
	if err != nil {
		return "", err
	}
	answer, ok := m.(*wire.Listening)
	if !ok || answer.Error != "" {
		return "", fmt.Errorf("the hub answered %+v", m)
	}
	return answer.Address, nil
}

// startPilot starts a pilot of a site on a host that reaches the site's hub.
func (w *wanWorld) startPilot(s *site, h *testbed.Host, name string, slots int) (*pilotProcess, error) {
	b := w.bootOn(h, s.Name, wire.RolePilot, s.token.Name, s.token.Secret)
	b.Hubs = []string{"tcp:" + s.address}
	b.Name = name
	b.Slots = slots
	return w.startOn(h, b)
}

func secret() []byte {
	b := make([]byte, 32)
	rand.Read(b)
	return b
}

func (w *wanWorld) bootOn(h *testbed.Host, site string, role wire.Role, token string, secret []byte) boot.Record {
	return boot.Record{Session: session, Site: site, Role: role, Pin: w.authority.Pin().String(), Token: token,
		Secret: hex.EncodeToString(secret), Base: w.base, Name: h.Name, Lease: boot.Duration(time.Minute), Idle: boot.Duration(core.Forever), Verbose: true}
}

// startOn starts an agent on a host.
func (w *wanWorld) startOn(h *testbed.Host, b boot.Record) (*pilotProcess, error) {
	data, err := b.Encode()
	if err != nil {
		return nil, err
	}
	p := &pilotProcess{t: w.t, ended: make(chan struct{}), cmd: exec.Command(hostProgram, "agent", string(b.Session), "-")}
	p.cmd.Stdin = bytes.NewReader(data)
	p.cmd.Stderr = &p.stderr
	if err := h.Start(hostUser, p.cmd); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.ended)
		p.err = p.cmd.Wait()
	}()
	w.t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.ended
	})
	return p, nil
}

// await waits for an event that satisfies ok.
func (w *wanWorld) await(what string, within time.Duration, ok func(core.Event) bool) {
	w.t.Helper()
	timer := time.NewTimer(within)
	defer timer.Stop()
	for {
		select {
		case e := <-w.events:
			if ok(e) {
				return
			}
		case <-timer.C:
			w.t.Fatalf("%s: timed out after %v", what, within)
		}
	}
}

// retire asks all agents to leave, waits until they have, and ends the primary.
func (w *wanWorld) retire(agents ...*pilotProcess) {
	w.t.Helper()
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	for _, p := range agents {
		if stderr := p.waitExit(testTimeout); p.err != nil {
			w.t.Errorf("an agent ended with %v: %s", p.err, stderr)
		}
	}
	w.disconnect()
	w.discardCopies()
}

// discardCopies removes the session's directories that still have a copy of a result, as the launcher's cleanup does after
// a successful run. If a download takes more than a few seconds, its pilot makes such a copy, and the release can miss it.
func (w *wanWorld) discardCopies() {
	w.t.Helper()
	script := fmt.Sprintf(`set -- "$0"/s-*/%s*; [ ! -e "$1" ] || rm -r "$0"`, held.DirPrefix)
	for _, h := range w.net.Hosts() {
		if _, err := h.Exec(w.t.Context(), "sh", "-c", script, w.base); err != nil {
			w.t.Error(err)
		}
	}
}

// pipeConn is a command's standard input and output as a connection.
type pipeConn struct {
	io.Reader
	io.WriteCloser
	cmd *exec.Cmd
}

func newPipeConn(cmd *exec.Cmd) (*pipeConn, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &pipeConn{Reader: out, WriteCloser: in, cmd: cmd}, cmd.Start()
}

// CloseWrite ends the command's input.
func (c *pipeConn) CloseWrite() error { return c.WriteCloser.Close() }

// Close ends the command.
func (c *pipeConn) Close() error {
	err := c.WriteCloser.Close()
	c.cmd.Process.Kill()
	c.cmd.Wait()
	return err
}

// keepLogs creates hard links to the agents' logs on the hosts, so that the logs outlive the agents.
func (w *wanWorld) keepLogs(hosts ...*testbed.Host) {
	w.t.Helper()
	for _, h := range hosts {
		if _, err := h.Exec(w.t.Context(), "sh", "-c", "mkdir -p /tmp/kept && ln -f "+w.base+"/s-*/log-* /tmp/kept/"); err != nil {
			w.t.Fatal(err)
		}
	}
}

// takeLogs returns and removes the logs that keepLogs has saved.
func (w *wanWorld) takeLogs(hosts ...*testbed.Host) string {
	w.t.Helper()
	var all strings.Builder
	for _, h := range hosts {
		out, err := h.Exec(w.t.Context(), "sh", "-c", "cat /tmp/kept/log-* && rm -rf /tmp/kept")
		if err != nil {
			w.t.Fatal(errors.Join(err, errors.New("logs of "+h.Name)))
		}
		all.Write(out)
	}
	return all.String()
}
