package vm

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

const (
	// maxPorts limits the ports of a VM that are forwarded.
	maxPorts = 1024
	// portInterval is the time between two checks for new ports. Only UDP depends on it.
	portInterval = 500 * time.Millisecond
	// monitorTimeout is the timeout for one command of QEMU's monitor.
	monitorTimeout = 30 * time.Second
)

// A port is a port on which a VM listens.
type port struct {
	UDP    bool `cbor:",omitempty"`
	Number uint16
}

// String returns the port in the syntax of QEMU's option hostfwd, for all addresses of the host.
func (p port) String() string {
	if p.UDP {
		return fmt.Sprintf("udp::%d", p.Number)
	}
	return fmt.Sprintf("tcp::%d", p.Number)
}

// listeningPorts returns the ports on which this system listens at other addresses than its loopback address.
func listeningPorts() (ports []port) {
	for _, name := range []string{"tcp", "tcp6", "udp", "udp6"} {
		table, _ := os.ReadFile("/proc/net/" + name) // the kernel may lack IPv6
		ports = append(ports, parsePorts(string(table), strings.HasPrefix(name, "udp"))...)
	}
	return ports[:min(len(ports), maxPorts)]
}

// parsePorts returns the listening ports in a table such as /proc/net/tcp; see proc_net(5).
func parsePorts(table string, udp bool) (ports []port) {
	state := "0A" // listening
	if udp {
		state = "07" // unconnected
	}

	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != state {
			continue
		}

		address, digits, _ := strings.Cut(fields[1], ":")
		number, err := strconv.ParseUint(digits, 16, 16)
		// The addresses consist of little-endian words.
		loopback := strings.HasSuffix(address, "7F") || address == "00000000000000000000000001000000"
		if err == nil && !loopback {
			ports = append(ports, port{udp, uint16(number)})
		}
	}
	return ports
}

// A portForwarder makes QEMU forward ports to the VM, through QEMU's machine protocol (QMP).
type portForwarder struct {
	address  netip.Addr
	commands *os.File
	replies  *os.File
	lines    *bufio.Scanner

	mu        sync.Mutex
	ready     bool          // the monitor accepts commands
	forwarded map[port]bool // includes the ports on which QEMU cannot listen, such as those below 1024
}

// newPortForwarder creates the pipes for QEMU's monitor at the path prefix.
func newPortForwarder(prefix string, address netip.Addr) (*portForwarder, error) {
	commands, err := createFIFO(prefix + ".in")
	if err != nil {
		return nil, err
	}
	replies, err := createFIFO(prefix + ".out")
	if err != nil {
		commands.Close()
		return nil, err
	}
	return &portForwarder{address: address, commands: commands, replies: replies, lines: bufio.NewScanner(replies), forwarded: make(map[port]bool)}, nil
}

func (f *portForwarder) close() {
	f.commands.Close()
	f.replies.Close()
}

// execute sends a command to QEMU, and waits for its completion.
func (f *portForwarder) execute(command string) error {
	deadline := time.Now().Add(monitorTimeout)
	if err := errors.Join(f.commands.SetDeadline(deadline), f.replies.SetDeadline(deadline)); err != nil {
		return err
	}
	if _, err := io.WriteString(f.commands, command+"\n"); err != nil {
		return err
	}
	for f.lines.Scan() {
		var message struct{ Return, Error json.RawMessage } // other messages are events
		if json.Unmarshal(f.lines.Bytes(), &message) == nil && (message.Return != nil || message.Error != nil) {
			return nil
		}
	}
	return fmt.Errorf("no reply from QEMU: %w", f.lines.Err())
}

// update makes QEMU forward exactly the given ports. The caller must hold f.mu.
func (f *portForwarder) update(ports []port) error {
	const human = `{"execute": "human-monitor-command", "arguments": {"command-line": "%s"}}`
	var commands []string
	if !f.ready {
		commands = append(commands, `{"execute": "qmp_capabilities"}`)
		f.ready = true
	}

	for p := range f.forwarded {
		if !slices.Contains(ports, p) {
			commands = append(commands, fmt.Sprintf(human, "hostfwd_remove "+p.String()))
			delete(f.forwarded, p)
		}
	}
	for _, p := range ports {
		if !f.forwarded[p] && p.Number != 0 {
			commands = append(commands, fmt.Sprintf(human, fmt.Sprintf("hostfwd_add %v-%v:%d", p, f.address, p.Number)))
			f.forwarded[p] = true
		}
	}

	for _, command := range commands {
		if err := f.execute(command); err != nil {
			return err
		}
	}
	return nil
}

// ForwardPorts makes QEMU listen on the ports on which the VM listens now. Call it before a connection to a TCP
// port, which may be newer than the last periodic check. It returns at once if that port is already forwarded. The
// machine must have a [Config.Address].
func (m *Machine) ForwardPorts(ctx context.Context, tcp uint16) error {
	f := m.ports
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.forwarded[port{Number: tcp}] {
		return nil
	}
	got, err := m.call(ctx, request{Op: opPorts})
	if err != nil {
		return err
	}
	return f.update(got.Ports[:min(len(got.Ports), maxPorts)])
}

// pollPorts keeps the forwarded ports up to date until the machine stops.
func (m *Machine) pollPorts() {
	for backoff.Sleep(m.ctx, portInterval) {
		_ = m.ForwardPorts(m.ctx, 0) // the method watch detects a machine that has failed
	}
}
