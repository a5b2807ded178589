//go:build unix

package unicore_test

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// startRelay starts a relay that may open 200 files, and returns its process and its address.
func startRelay(t *testing.T) (*os.Process, string) {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	relay, err := os.ReadFile("relay.py")
	if err != nil {
		t.Fatal(err)
	}
	const prelude = `import os, resource
CLIENT, SERVER = b"client", b"server"
resource.setrlimit(resource.RLIMIT_NOFILE, (200, 200))
os.rename = lambda name, _: print(open(name).read(), flush=True)
`
	cmd := exec.CommandContext(t.Context(), "python3", "-c", prelude+string(relay))
	cmd.Dir = t.TempDir()
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	port := bufio.NewScanner(stdout)
	if !port.Scan() {
		t.Fatal("the relay did not start")
	}
	return cmd.Process, "127.0.0.1:" + port.Text()
}

func dialRelay(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(50 * time.Second)) // less than the relay's own timeout for strangers
	return conn
}

// The server may abort the relay's job before the relay has seen the end of a command's connection.
func TestCommandEndsWithRelay(t *testing.T) {
	t.Parallel()
	relay, address := startRelay(t)
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	conn := dialRelay(t, address)
	command := "trap '' TERM; exec 3>" + shellquote.Readable(fifo) + "; echo '!'; sleep 50; echo survived >&3"
	frames := binary.BigEndian.AppendUint16([]byte("a\x00\x06clientx"), uint16(len(command)))
	_, _ = conn.Write(append(frames, command...))
	if _, err := bufio.NewReader(conn).ReadString('!'); err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(relay.Kill(), syscall.SetNonblock(int(reader.Fd()), false)); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(reader); len(rest) > 0 || err != nil {
		t.Errorf("after the relay was killed, the command wrote %q, %v", rest, err)
	}
}

// Other users of the login node open more silent connections than the relay has file descriptors.
func TestRelaySurvivesStrangers(t *testing.T) {
	t.Parallel()
	_, address := startRelay(t)
	var conn net.Conn
	for range 210 {
		conn = dialRelay(t, address)
	}

	_, _ = io.WriteString(conn, "a\x00\x06client")
	answer := make([]byte, 9)
	if _, err := io.ReadFull(conn, answer); err != nil || string(answer[3:]) != "server" {
		t.Errorf("the relay answered %q, %v; want its secret", answer, err)
	}
}
