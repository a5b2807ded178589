package access

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// FuzzRequest sends the same bytes as a request and as an answer.
func FuzzRequest(f *testing.F) {
	for _, v := range []any{&Request{Op: Dial, Worker: wire.Key{Rank: 1, Attempt: 2}, Port: 80}, &answer{Error: "no"}, &answer{Code: codeBusy}} {
		var b bytes.Buffer
		wire.WriteValue(&b, v)
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var peers sync.WaitGroup
		defer peers.Wait()

		server, client := net.Pipe()
		peers.Go(func() {
			client.Write(data)
			client.Close()
		})
		Read(server)
		server.Close()

		asker, answerer := net.Pipe()
		peers.Go(func() {
			wire.ReadValue(answerer, 0, new(Request))
			io.Copy(answerer, bytes.NewReader(data))
			answerer.Close()
		})
		err := Ask(t.Context(), asker, Request{Op: Shell})
		asker.Close()
		if refusal, ok := err.(Refusal); ok && len(refusal) > wire.MaxReason { //nolint:errorlint // Ask does not wrap a refusal
			t.Errorf("a refusal of %d bytes", len(refusal))
		}
	})
}

// FuzzEnvChanges applies the changes that a client has chosen.
func FuzzEnvChanges(f *testing.F) {
	f.Add("A=b\nPATH=/c:\x00PATH\x00\nHOME")
	f.Fuzz(func(t *testing.T, changes string) {
		for _, kv := range applyEnvChanges(strings.Split(changes, "\n")) {
			if _, value, ok := strings.Cut(kv, "="); !ok || strings.Contains(value, variableDelimiter) {
				t.Errorf("the variable %q", kv)
			}
		}
	})
}
