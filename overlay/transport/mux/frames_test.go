package mux

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// One end resets streams while the other closes them. The connection survives, whatever the timing.
func TestResetMeetsClose(t *testing.T) {
	here, there := net.Pipe()
	client, err := New(here, true, SmallWindow)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := New(there, false, SmallWindow)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		for s, err := server.AcceptStream(); err == nil; s, err = server.AcceptStream() {
			go func() {
				s.Write([]byte{1})
				io.Copy(io.Discard, s)
				s.Close()
			}()
		}
	}()
	var wg sync.WaitGroup
	for end, n := time.Now().Add(2*time.Second), 0; n < 64; n++ {
		wg.Go(func() {
			for time.Now().Before(end) {
				s, err := client.OpenStream()
				if err != nil {
					return
				}
				s.Read(make([]byte, 1))
				s.Reset()
				io.Copy(io.Discard, s) // wait until yamux's timer has closed the stream
			}
		})
	}
	wg.Wait()
	if _, err := client.Ping(); err != nil {
		t.Errorf("the connection has ended: %v", err)
	}
}
