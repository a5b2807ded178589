package vm

import (
	"bytes"
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func frameOf(v any) []byte {
	var b bytes.Buffer
	wire.WriteValue(&b, v)
	return b.Bytes()
}

// FuzzHello plays a VM from its first byte. The bytes after the hello reach the multiplexer.
func FuzzHello(f *testing.F) {
	valid := frameOf(hello{Env: wire.Arguments{Env: []string{"A=b"}}.Encode(), Platform: "linux_x86_64"})
	f.Add(valid)
	f.Add(append(valid, 0, 1, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0)) // opens a stream
	socket := filepath.Join(f.TempDir(), "stubs")
	f.Fuzz(func(t *testing.T, data []byte) {
		host, vm := net.Pipe()
		m := newMachine()
		defer m.Close()
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			vm.Write(data)
			vm.Close()
		}()
		var first hello
		if wire.ReadValue(bytes.NewReader(data), 0, &first) != nil {
			m.Stop(ErrStopped) // connect would wait for the exit of QEMU
		}

		if m.connect(host, socket, "") == nil && !filepath.IsLocal(m.Platform) {
			t.Errorf("the platform %q was accepted", m.Platform)
		}
		if m.mux != nil {
			<-sent
		}
	})
}

// FuzzReply plays a VM that answers a request.
func FuzzReply(f *testing.F) {
	f.Add(frameOf(reply{Path: "/bin/sh", Ports: []port{{}}}))
	f.Add(frameOf(reply{Error: "no \x1b[2J"}))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := readReply(bytes.NewReader(data))
		if remote, ok := errors.AsType[remoteError](err); ok {
			if text := remote.Error(); len(text) > wire.MaxReason || strings.ContainsAny(text, "\x1b\r\n") {
				t.Errorf("the error %q", text)
			}
		}
	})
}

// FuzzAgentRequest plays a VM that opens a stream. It can reach only a service that the host has offered.
func FuzzAgentRequest(f *testing.F) {
	const offered = "localhost:80"
	f.Add(frameOf(request{Op: opDial, Path: offered}))
	f.Add(frameOf(request{Op: opRun, Path: "/", Live: []string{"*"}, Run: runOptions{Stdin: stdinFile, File: []byte("/a")}}))

	hostEnd, vmEnd := net.Pipe()
	host := must(mux.New(hostEnd, true, mux.SmallWindow))
	vm := must(mux.New(vmEnd, false, mux.SmallWindow))
	defer host.Close()
	defer vm.Close()
	f.Fuzz(func(t *testing.T, data []byte) {
		reached := false
		m := newMachine()
		defer m.Close()
		m.services[offered] = func(context.Context) (net.Conn, error) {
			reached = true
			return nil, errors.New("refused")
		}

		var sending sync.WaitGroup
		defer sending.Wait()
		s := must(vm.OpenStream())
		sending.Go(func() {
			s.Write(data[:min(len(data), 16<<10)]) // fits in the window
			s.Close()
		})
		accepted := must(host.AcceptStream())
		m.connectService(halfCloser{accepted})
		accepted.Close()

		if reached && !bytes.Contains(data, []byte(offered)) {
			t.Error("the VM has reached a service that it did not name")
		}
	})
}
