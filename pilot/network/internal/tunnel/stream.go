package tunnel

import (
	"io"
	"time"
)

// resetGrace is how long a worker has to read the data that precedes a reset.
const resetGrace = time.Second

// A Stream connects the two ends of a tunnel. Close and Reset do not block, and make Read and Write fail.
// Data written before Close is still delivered.
type Stream interface {
	io.ReadWriteCloser
	Reset()
}

// Carry replaces the tunnel's stream by s, and uses it until it breaks or the connection ends. It reports
// whether the connection has ended. setup is the time that it took to open s, which is a few round trips.
func (t *Tunnel) Carry(s Stream, setup time.Duration) (ended bool) {
	t.mu.Lock()
	t.setStream(s)
	t.resumeTimer.Stop()
	t.window.period = min(max(2*setup, 5*time.Millisecond), 2*time.Second)
	t.mu.Unlock()

	t.carrying.Lock()
	defer t.carrying.Unlock()
	received := make(chan struct{})
	go func() {
		defer close(received)
		t.receive(s)
		t.release(s)
	}()
	t.send(s)
	t.release(s)
	<-received

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished() {
		t.close()
	}
	return t.closed
}

func (t *Tunnel) setStream(s Stream) {
	if t.stream != nil {
		t.stream.Reset()
	}
	t.stream = s
	t.maySend.Signal()
}

// release takes a stream out of use.
func (t *Tunnel) release(s Stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stream != s {
		return
	}
	if t.finished() {
		s.Close()
		t.stream = nil
	}
	t.setStream(nil)
	if !t.closed {
		t.resumeTimer.Reset(t.patience)
	}
}

// finished reports whether the connection has ended in both directions or was reset, so that at most a
// last acknowledgement remains to be sent.
func (t *Tunnel) finished() bool {
	if t.lastDelivered == kindReset {
		return true
	}
	bothEnded := t.lastRead == kindEnd && t.lastDelivered == kindEnd
	return len(t.unacked) == 0 && (t.lastRead == kindReset || bothEnded)
}

func (t *Tunnel) send(s Stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.acked
	var sent []frame // frames that were sent but not yet recycled; only this goroutine knows when Write has finished with them
	f := append(header(kindStart, next), header(kindAck, t.delivered)...)

	for t.stream == s && !t.closed {
		ahead := int(int32(next - t.acked))
		for ; len(sent) > max(ahead, 0); sent = sent[1:] {
			t.buffers.put(sent[0])
			sent[0] = nil
		}

		switch {
		case f != nil: // send the frame that was chosen above
		case t.pendingAck >= ackAfter:
			f = header(kindAck, t.delivered)
			t.pendingAck = 0
		case t.finished():
			return
		case ahead < 0: // an earlier stream has already delivered these frames
			f = header(kindStart, t.acked)
			next = t.acked
		case ahead < len(t.unacked):
			f = t.unacked[ahead]
			sent = append(sent, f)
			next++
		default:
			t.maySend.Wait()
			continue
		}

		t.mu.Unlock()
		_, err := s.Write(f)
		t.mu.Lock()
		f = nil
		if err != nil {
			return
		}
	}
}

func (t *Tunnel) receive(s Stream) {
	var next uint32
	h := make(frame, headerSize)
	for valid := true; valid; {
		if _, err := io.ReadFull(s, h); err != nil {
			return
		}

		switch n := h.number(); {
		case h.kind() == kindStart:
			next = n
		case h.kind() == kindAck:
			valid = t.acknowledged(n)
		case h.kind() < kindData || h.kind() > kindReset || n > largeFrame-headerSize:
			valid = false
		default:
			f := t.buffers.get(headerSize + int(n))
			if _, err := io.ReadFull(s, f[copy(f, h):]); err != nil {
				return
			}
			valid = t.enqueue(next, f)
			next++
		}
	}
	t.Abort()
}

func (t *Tunnel) acknowledged(upTo uint32) (valid bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := upTo - t.acked
	if t.closed || n > uint32(len(t.unacked)) {
		return false
	}

	cost := 0
	for _, f := range t.unacked[:n] {
		cost += f.cost()
	}
	clear(t.unacked[:n])
	t.unacked = t.unacked[n:]
	t.acked = upTo
	t.unackedCost -= cost
	t.buffers.unacked.Add(-int64(cost))
	t.window.acknowledged(time.Now(), cost)

	if len(t.unacked) == 0 {
		t.maySend.Signal()
		if t.lastRead > kindData {
			t.flush.Do(func() { close(t.flushed) })
		}
	}
	t.mayRead.Signal()
	return true
}

func (t *Tunnel) enqueue(number uint32, f frame) (valid bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if number != t.received {
		return int32(number-t.received) < 0 // a duplicate frame is valid and is ignored; a gap is invalid
	}
	overLimit := t.queuedCost > 2*maxWindow || (t.queuedCost > 2*reserved && t.buffers.queued.Load() > maxQueued)
	if t.closed || overLimit {
		return false
	}
	if f.kind() == kindReset {
		_ = t.local.SetWriteDeadline(time.Now().Add(resetGrace))
	}
	t.queue = append(t.queue, f)
	t.received++
	t.queuedCost += f.cost()
	t.buffers.queued.Add(int64(f.cost()))
	t.mayWrite.Signal()
	return true
}
