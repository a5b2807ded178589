package mux

import (
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// Closing a connection ends thousands of blocked reads promptly. Spinning readers would delay that for
// hours; see [calls].
func TestEndWithManyReaders(t *testing.T) {
	here, there := net.Pipe()
	client, err1 := New(here, true, SmallWindow)
	server, err2 := New(there, false, SmallWindow)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	var reading, ended sync.WaitGroup
	for range 5000 {
		out, err1 := client.OpenStream()
		in, err2 := server.AcceptStream()
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		for _, s := range []*Stream{in, out} {
			reading.Add(1)
			ended.Go(func() {
				reading.Done()
				if _, err := s.Read(make([]byte, 1)); err != io.EOF || s.ClosedCleanly() {
					t.Errorf("Read returned error %v, want an io.EOF that is not a clean close", err)
				}
			})
		}
	}
	reading.Wait()
	late := time.AfterFunc(time.Minute, func() { panic("the streams have not ended") })
	defer late.Stop()
	client.Close()
	ended.Wait()
	server.Close()
}
