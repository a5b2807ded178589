//go:build linux

package daemon

import (
	"bytes"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// A hub serves its own binary over HTTP on its address for pilots, but only under the name in its boot
// record.
func TestHubServesBinary(t *testing.T) {
	t.Parallel()
	const name = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	w := newWorld(t)
	w.configureHub = func(b *boot.Record) { b.Program = name }
	_, hub := w.hub()
	address := w.listen(hub, "127.0.0.1").Address
	ask := func(request string) []byte {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(testTimeout))
		if _, err := io.WriteString(conn, request); err != nil {
			t.Fatal(err)
		}
		answer, _ := io.ReadAll(conn) // a refusal may reset the connection
		return answer
	}
	want, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	head, got, _ := bytes.Cut(ask("GET /"+name+" HTTP/1.1\r\nHost: hub\r\n\r\n"), []byte("\r\n\r\n"))
	if !strings.HasPrefix(string(head), "HTTP/1.0 200 ") || !bytes.Equal(got, want) {
		t.Errorf("the hub replied %q with %d bytes, want its binary of %d", head, len(got), len(want))
	}
	for _, request := range []string{
		"GET / HTTP/1.0\r\n\r\n", "GET /" + name[1:] + " HTTP/1.0\r\n\r\n", "GET /../" + name + " HTTP/1.0\r\n\r\n",
		"GARBAGE\r\n\r\n", "GET /" + strings.Repeat("A", 2048),
	} {
		if answer := ask(request); len(answer) > 100 || strings.Contains(string(answer), " 200 ") {
			t.Errorf("%.40q got a reply of %d bytes: %.60q", request, len(answer), answer)
		}
	}
	b := w.boot(wire.RolePilot)
	b.Program = name
	b.Hubs = []string{"tcp:" + address}
	if _, err := b.Encode(); err == nil {
		t.Error("Encode accepted Program in the boot record of a pilot")
	}
}
