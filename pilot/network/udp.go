package network

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/network/internal/sock"
)

const (
	// On a stream, each datagram is preceded by its source port, destination port and length.
	datagramHeader = 6

	maxOutbox  = 512      // limit on the datagrams queued for one stream; further ones are dropped
	maxQueued  = 16 << 20 // limit on the bytes queued for all streams
	maxOutside = 256      // limit on a worker's ports that use the host's network

	datagramTimeout = 10 * time.Second // timeout for opening or writing to a stream
	datagramIdle    = time.Minute      // idle time after which a stream or a host socket is closed
)

// Send implements [sock.Router].
func (r router) Send(port uint16, to netip.AddrPort, data []byte) {
	<-r.attached
	switch rank, isWorker := roster.RankAt(to.Addr()); {
	case isWorker && rank < r.job.size:
		if neighbour := r.job.worker(rank); neighbour != nil {
			neighbour.driver.Deliver(attemptAddr(r.self, port), to.Port(), data)
		} else if r.job.roster != nil {
			r.sendRemote(port, rank, to.Port(), data)
		}
	case to.Port() == sock.DNSPort:
		r.resolve(port, to, data)
	case !roster.Private(to.Addr()):
		r.sendOutside(port, to, data)
	}
}

func (w *Worker) sendRemote(port uint16, rank int, toPort uint16, data []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	outbox := w.outboxes[rank]
	if outbox == nil {
		outbox = make(chan []byte, maxOutbox)
		w.outboxes[rank] = outbox
		go w.drainOutbox(rank, outbox)
	}
	if queued := &w.job.node.queued; len(outbox) < cap(outbox) && queued.Load() < maxQueued {
		frame := make([]byte, 0, datagramHeader+len(data))
		for _, n := range []uint16{port, toPort, uint16(len(data))} {
			frame = binary.BigEndian.AppendUint16(frame, n)
		}
		queued.Add(int64(datagramHeader + len(data)))
		outbox <- append(frame, data...)
	}
}

// drainOutbox sends the datagrams queued for one worker until the queue is idle or the stream breaks. It
// drops any that remain.
func (w *Worker) drainOutbox(rank int, outbox chan []byte) {
	ctx := w.job.roster.Context()
	queued := &w.job.node.queued
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.outboxes, rank)
		for len(outbox) > 0 {
			queued.Add(-int64(len(<-outbox)))
		}
	}()

	r := w.request(kindDatagrams, rank)
	s, err := w.job.openStream(ctx, &r, datagramTimeout)
	if err != nil {
		return
	}
	defer s.Close()

	for err == nil {
		select {
		case frame := <-outbox:
			queued.Add(-int64(len(frame)))
			_ = s.SetWriteDeadline(time.Now().Add(datagramTimeout))
			_, err = s.Write(frame)
		case <-time.After(datagramIdle):
			return
		case <-ctx.Done():
			return
		}
		if table, _ := w.job.roster.Table(); !isCurrentAttempt(table, r.To) {
			return
		}
	}
}

func (w *Worker) receiveDatagrams(s *transport.Stream, from wire.Attempt) {
	defer context.AfterFunc(w.ctx, s.Reset)()
	for head := make([]byte, datagramHeader); ; {
		if _, err := io.ReadFull(s, head); err != nil {
			return
		}
		data := make([]byte, binary.BigEndian.Uint16(head[4:]))
		_, err := io.ReadFull(s, data)
		if table, _ := w.job.roster.Table(); err != nil || !isCurrentAttempt(table, from) {
			return
		}
		w.driver.Deliver(attemptAddr(from, binary.BigEndian.Uint16(head)), binary.BigEndian.Uint16(head[2:]), data)
	}
}

// sendOutside sends a datagram into the host's network, from a host socket that represents the worker's
// port.
func (w *Worker) sendOutside(port uint16, to netip.AddrPort, data []byte) {
	if w.job.closed {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()

	conn := w.outside[port]
	if conn == nil {
		var err error
		if conn, err = net.ListenUDP("udp", nil); err != nil {
			return
		}
		for other, c := range w.outside {
			if len(w.outside) < maxOutside {
				break
			}
			c.Close()
			delete(w.outside, other)
		}
		w.outside[port] = conn
		go w.receiveOutside(port, conn)
	}

	_ = conn.SetReadDeadline(time.Now().Add(datagramIdle))
	_, _ = conn.WriteToUDPAddrPort(data, to)
}

func (w *Worker) receiveOutside(port uint16, conn *net.UDPConn) {
	defer conn.Close()
	defer context.AfterFunc(w.ctx, func() { conn.Close() })()
	for buf := make([]byte, sock.MaxDatagram); ; {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			break
		}
		if a := from.Addr().Unmap(); !roster.Private(a) { // an outside sender must not impersonate a worker
			w.driver.Deliver(netip.AddrPortFrom(a, from.Port()), port, buf[:n])
		}
		_ = conn.SetReadDeadline(time.Now().Add(datagramIdle))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.outside[port] == conn {
		delete(w.outside, port)
	}
}
