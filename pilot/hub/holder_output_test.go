package hub

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

type pipeStream struct{ net.Conn }

func (pipeStream) CloseWrite() error { return nil }

// The outputs of many workers cause few tries while the launcher is away. When it returns they all arrive, although
// it keeps refusing more outputs than are sent at a time.
func TestHeldOutputsTakeTurns(t *testing.T) {
	const workers, refused, away = 200, 2 * maxDelivering, time.Minute
	synctest.Test(t, func(t *testing.T) {
		st := newTestStorage(t, 1<<20)
		job := wire.JobID{1}
		l := st.filled(contentResults, 0)
		out, err := os.OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		sink := spool.NewSink(job, out, spool.SinkOptions{})

		ctx, cancel := context.WithTimeout(t.Context(), 2*away)
		defer cancel()
		var wg sync.WaitGroup
		turns := semaphore.NewWeighted(maxDelivering)
		returns := time.Now().Add(away)
		earlyTries := make(chan struct{}, 100*workers)
		for rank := range uint32(workers) {
			// One block with one byte, and the end; see package spool.
			data := []byte{7: 0, 11: 1, 12: 'x', 20: 1, 24: 0}
			end := &wire.WorkerEnd{Attempt: wire.Attempt{Rank: rank, Attempt: 1}, Result: wire.Result{Stdout: 1, Stderr: 1}}
			o := &heldOutput{lease: l}
			if err := o.read(bytes.NewReader(bytes.Repeat(data, 2)), job, end, st.log); err != nil {
				t.Fatal(err)
			}

			open := func(context.Context) (staging.Stream, error) {
				if time.Now().Before(returns) {
					earlyTries <- struct{}{}
					return nil, errors.New("no route")
				}
				if rank < refused {
					return nil, errors.New("refused")
				}
				near, far := net.Pipe()
				wg.Go(func() {
					if key, err := wire.ReadAs[*wire.Output](far, 1<<10); err == nil {
						sink.Accept(ctx, pipeStream{far}, *key)
					}
				})
				return pipeStream{near}, nil
			}
			wg.Go(func() {
				defer o.drop()
				o.deliver(ctx, turns, open, st.log)
				if delivered := ctx.Err() == nil; delivered != (rank >= refused) {
					t.Errorf("worker %d: delivered is %v", rank, delivered)
				}
			})
		}
		wg.Wait()

		if most := 8 * workers; len(earlyTries) > most {
			t.Errorf("%d tries while the launcher was away, want at most %d", len(earlyTries), most)
		}
		if got, err := out.ReadFile("worker-199/stderr"); string(got) != "x" || st.used != 0 {
			t.Errorf("the last stderr is %q, error %v; %d bytes are still used", got, err, st.used)
		}
	})
}
