//go:build unix

package unicore_test

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"
)

// Other users of the login node open more silent connections than the relay has file descriptors.
func TestRelaySurvivesStrangers(t *testing.T) {
	t.Parallel()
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
	var conn net.Conn
	for range 210 {
		if conn, err = net.Dial("tcp", "127.0.0.1:"+port.Text()); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	_ = conn.SetDeadline(time.Now().Add(50 * time.Second)) // less than the relay's own timeout for strangers
	_, _ = io.WriteString(conn, "a\x00\x06client")
	answer := make([]byte, 9)
	if _, err := io.ReadFull(conn, answer); err != nil || string(answer[3:]) != "server" {
		t.Errorf("the relay answered %q, %v; want its secret", answer, err)
	}
}
