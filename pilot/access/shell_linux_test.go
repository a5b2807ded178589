package access

import (
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/command"
)

// dialServer returns a connection to a command server. The test's cleanup closes it, and waits for the server.
func dialServer(t *testing.T) net.Conn {
	c, other := net.Pipe()
	served := make(chan struct{})
	go func() { defer close(served); (&server{root: "/"}).serve(other) }()
	t.Cleanup(func() { c.Close(); <-served })
	return c
}

func TestShell(t *testing.T) {
	program := t.TempDir() + "/rate=0.1" // env must not take this for a variable
	if err := os.Symlink("/bin/sh", program); err != nil {
		t.Fatal(err)
	}

	var stdout, stderr strings.Builder
	client := command.Client{Stdin: strings.NewReader("input"), Stdout: &stdout, Stderr: &stderr}
	exit, err := client.Run(dialServer(t), command.Request{Argv: []string{program, "-c", `cat; printf %s "$0" >&2; exit 3`, "\xff"}, Dir: "/"})
	if exit.Status() != 3 || err != nil || stdout.String() != "input" || stderr.String() != "\xff" {
		t.Errorf("got %+v, %v, %q, %q; want status 3 and unchanged bytes", exit, err, &stdout, &stderr)
	}
}

func TestShellIsStopped(t *testing.T) {
	request := command.Request{Argv: []string{"sleep", "3600"}, Dir: "/"}
	signals := make(chan os.Signal, 1)
	signals <- syscall.SIGKILL
	if exit, err := (command.Client{Stderr: io.Discard, Signals: signals}).Run(dialServer(t), request); exit.Status() != 137 {
		t.Errorf("got %+v, %v; want status 137", exit, err)
	}

	conn := dialServer(t) // its cleanup returns only if the server has stopped the command
	command.Client{Stderr: io.Discard, Started: conn.Close}.Run(conn, request)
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
