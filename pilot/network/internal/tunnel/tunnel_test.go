package tunnel

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A limitedStream is a stream that breaks after a given number of bytes have been written.
type limitedStream struct {
	net.Conn
	left int
}

func (l *limitedStream) Reset() { l.Close() }

func (l *limitedStream) Write(p []byte) (int, error) {
	n, err := l.Conn.Write(p[:min(len(p), l.left)])
	if l.left -= n; n < len(p) {
		l.Close()
		return n, io.ErrClosedPipe
	}
	return n, err
}

const patience = 10 * time.Minute

type pair struct {
	workers [2]net.Conn
	ends    [2]*Tunnel
	buffers Buffers
}

func newPair(t *testing.T) *pair {
	p := new(pair)
	for i := range 2 {
		worker, local := net.Pipe()
		p.workers[i] = worker
		p.ends[i] = New(local, &p.buffers, patience)
		t.Cleanup(p.ends[i].Abort)
	}
	return p
}

func (p *pair) carry(bytes int) (ended bool) {
	a, b := net.Pipe()
	go p.ends[1].Carry(&limitedStream{b, bytes}, 0)
	return p.ends[0].Carry(&limitedStream{a, bytes}, 0)
}

func TestDataSurvivesBrokenStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		go func() {
			for r := rand.New(rand.NewPCG(1, 2)); !p.carry(r.IntN(3 * largeFrame)); {
				time.Sleep(20 * time.Second) //nolint:forbidigo // it advances the fake clock
			}
		}()
		var wg sync.WaitGroup
		for i, w := range p.workers {
			want := make([]byte, 8<<20)
			rand.NewChaCha8([32]byte{byte(i)}).Read(want)
			wg.Go(func() { w.Write(want) })
			wg.Go(func() {
				got := make([]byte, len(want))
				if n, err := io.ReadFull(p.workers[1-i], got); !bytes.Equal(got, want) {
					t.Errorf("received data differs from what worker %d sent: %d bytes, error %v", i, n, err)
				}
			})
		}
		wg.Wait()
		p.workers[0].Close()
		<-p.ends[0].Done()
		<-p.ends[1].Done()
		if n := p.buffers.Held(); n != 0 {
			t.Errorf("%d bytes are still buffered after the connection ended", n)
		}
		time.Sleep(patience) //nolint:forbidigo // it advances the fake clock
	})
}

func TestResetAfterResumeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		began := time.Now()
		p.carry(3)
		for _, w := range p.workers {
			if _, err := w.Read(make([]byte, 1)); err == nil || time.Since(began) != patience {
				t.Errorf("Read returned after %v with %v, want an error after %v", time.Since(began), err, patience)
			}
		}
	})
}

// A worker that does not read blocks its peer's writes, but can still send to that peer.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		go p.carry(1 << 30)
		go p.workers[0].Write(make([]byte, 16<<20))
		synctest.Wait()
		if n := p.buffers.Held(); n < minWindow || n > 4*minWindow {
			t.Errorf("%d bytes are buffered, want about one window at each end", n)
		}
		go io.Copy(io.Discard, p.workers[0])
		if _, err := p.workers[1].Write(make([]byte, 16<<20)); err != nil {
			t.Error(err)
		}
	})
}

func TestHostilePeer(t *testing.T) {
	for name, frames := range map[string][]byte{
		"invalid frame kind":   header(99, 0),
		"huge frame":           header(kindData, 1<<31),
		"ack of unsent frames": header(kindAck, 7),
		"gap":                  append(header(kindStart, 5), header(kindEnd, 0)...),
		"window exceeded":      append(header(kindData, 200<<10), make([]byte, 200<<10)...),
	} {
		a, b := net.Pipe()
		go func() {
			for range 1000 {
				b.Write(frames)
			}
			b.Close()
		}()
		if !newPair(t).ends[0].Carry(&limitedStream{a, 1 << 30}, 0) {
			t.Errorf("%s: the connection was not aborted", name)
		}
	}
}

// FuzzFrames gives a tunnel two streams with arbitrary frames. It must end, and release all its memory.
func FuzzFrames(f *testing.F) {
	data := append(header(kindData, 2), "hi"...)
	f.Add([]byte(slices.Concat(header(kindStart, 0), data, header(kindAck, 1))), []byte(slices.Concat(data, header(kindEnd, 0), header(kindReset, 0))))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		synctest.Test(t, func(t *testing.T) {
			var buffers Buffers
			worker, local := net.Pipe()
			end := New(local, &buffers, patience)
			go io.Copy(io.Discard, worker)
			worker.Write([]byte("hello"))

			for _, frames := range [][]byte{first, second} {
				ours, theirs := net.Pipe()
				go io.Copy(io.Discard, theirs)
				go func() {
					theirs.Write(frames)
					synctest.Wait()
					theirs.Close()
				}()
				end.Carry(&limitedStream{ours, 1 << 20}, 0)
				time.Sleep(time.Second) //nolint:forbidigo // it advances the fake clock
			}

			<-end.Done()
			synctest.Wait()
			if held := buffers.Held(); held != 0 {
				t.Errorf("the ended tunnel holds %d bytes", held)
			}
		})
	})
}
