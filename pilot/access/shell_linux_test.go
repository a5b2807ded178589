package access

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func run(t *testing.T, argv ...string) *ShellClient {
	c, other := net.Pipe()
	served := make(chan struct{})
	go func() { defer close(served); (&server{root: "/"}).serve(other) }()
	t.Cleanup(func() { c.Close(); <-served })
	client, err := StartShell(c, ShellCommand{Argv: argv, Dir: "/"})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestShellPreservesBytes(t *testing.T) {
	input := make([]byte, 4*window*maxData)
	rand.Read(input)
	var stdout, stderr bytes.Buffer
	status, err := run(t, "sh", "-c", `cat; printf %s "$0" >&2; exit 3`, "\xff").Wait(bytes.NewReader(input), &stdout, &stderr)
	if status != 3 || err != nil || !bytes.Equal(stdout.Bytes(), input) || stderr.String() != "\xff" {
		t.Errorf("got status %d, error %v, %d of %d bytes, stderr %q; want status 3 and unchanged bytes", status, err, stdout.Len(), len(input), &stderr)
	}
}

func TestPathWithEqualsSign(t *testing.T) {
	program := t.TempDir() + "/rate=0.1"
	if err := os.Symlink("/bin/sh", program); err != nil {
		t.Fatal(err)
	}
	if status, err := run(t, program, "-c", "exit 3").Wait(strings.NewReader(""), io.Discard, io.Discard); status != 3 {
		t.Errorf("got status %d and error %v, want status 3", status, err)
	}
}

// endless is an infinite input. It calls full when the flow-control window is full.
type endless struct {
	reads int
	full  func()
}

func (e *endless) Read(p []byte) (int, error) {
	if e.reads++; e.reads == window+1 {
		e.full()
	}
	return len(p), nil
}

func TestCommandThatDoesNotRead(t *testing.T) {
	c := run(t, "sleep", "3600")
	if status, err := c.Wait(&endless{full: func() { c.Signal(syscall.SIGKILL) }}, io.Discard, io.Discard); status != 137 {
		t.Errorf("got status %d and error %v, want status 137", status, err)
	}
	run(t, "sleep", "3600") // the server kills this command when the cleanup closes the connection
}

func TestEnvChanges(t *testing.T) {
	changes := EnvChanges(strings.Fields("Z_SAME=a Z_LIST=/a:/b Z_ONLY=/a Z_DIR=/tmp/a Z_GONE=a"),
		strings.Fields("Z_SAME=a Z_LIST=/new:/a:/b Z_ONLY=/new:/a Z_DIR=/tmp/a Z_FILE=/tmp/a/f"), "Z_DIR")
	for name, value := range map[string]string{"Z_SAME": "b", "Z_LIST": "/c", "Z_DIR": "/b", "Z_GONE": "b"} {
		t.Setenv(name, value)
	}
	got := slices.DeleteFunc(applyEnvChanges(changes), func(kv string) bool { return !strings.HasPrefix(kv, "Z_") })
	if slices.Sort(got); strings.Join(got, " ") != "Z_DIR=/b Z_FILE=/b/f Z_LIST=/new:/c Z_ONLY=/new Z_SAME=b" {
		t.Error(got)
	}
}
