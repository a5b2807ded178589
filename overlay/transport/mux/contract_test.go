package mux

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"testing"
)

// These tests state what package transport needs from a multiplexer. A replacement for yamux must pass them.

func connected(t *testing.T) (client, server *Mux) {
	t.Helper()
	here, there := net.Pipe()
	return started(t, here, true), started(t, there, false)
}

func started(t *testing.T, conn net.Conn, client bool) *Mux {
	t.Helper()
	m, err := New(conn, client, SmallWindow)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m
}

// A node writes its last message and closes the connection. The peer must still be able to read it.
func TestLastBytesSurviveTheConnection(t *testing.T) {
	client, server := connected(t)
	out, err := client.OpenStream()
	if err != nil {
		t.Fatal(err)
	}
	in, err := server.AcceptStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(out, "bye"); err != nil {
		t.Fatal(err)
	}
	client.Close()
	<-server.Session.CloseChan()
	server.Close()
	if got, err := io.ReadAll(in); string(got) != "bye" {
		t.Errorf("read %q, %v; want %q", got, err, "bye")
	}
}

// A hostile peer fills a stream with frames of one byte. The memory must stay near the payload's size.
func TestTinyFramesCostLittleMemory(t *testing.T) {
	const payload = 200 << 10 // fits the initial window
	frame := func(kind, flags byte, length uint32) []byte {
		return binary.BigEndian.AppendUint32([]byte{0, kind, 0, flags, 0, 0, 0, 1}, length)
	}
	const flagSYN = 1
	open := frame(typeWindowUpdate, flagSYN, 0)
	data := bytes.Repeat(append(frame(typeData, 0, 1), 'x'), payload)

	hostile, there := net.Pipe()
	started(t, there, false)
	go io.Copy(io.Discard, hostile)
	before := liveHeap()
	// The last write returns only when the frames before it have been stored.
	for _, b := range [][]byte{open, data, frame(typeWindowUpdate, 0, 0)} {
		if _, err := hostile.Write(b); err != nil {
			t.Fatal(err)
		}
	}
	if used := liveHeap() - before; used > 4*payload {
		t.Errorf("%d bytes of payload take %d bytes of memory", payload, used)
	}
	runtime.KeepAlive(data)
}

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
