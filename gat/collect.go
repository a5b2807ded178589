package gat

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// collectGrace is how long Collect waits for a process after its context has ended.
const collectGrace = 3 * time.Second

// Printed holds the output and exit status of a finished process.
type Printed struct {
	Stdout, Stderr []byte
	Status         int // exit status, see [Process]
}

// Collect copies stdin, which may be nil, to p, waits for p, and returns its output. If p writes more than
// stdout bytes to standard output, Collect closes p and returns an error. Standard error is truncated to
// stderr bytes.
//
// The context must be the one that p was started with. Collect returns soon after ctx ends, even if the
// host neither ends the process nor closes its streams, as happens when the host's disks hang.
func Collect(ctx context.Context, p Process, stdin io.Reader, stdout, stderr int64) (Printed, error) {
	type result struct {
		Printed
		err error
	}
	got := make(chan result, 1)

	go func() { // not waited for, because reading stdin cannot be interrupted
		if stdin != nil {
			_, _ = io.Copy(p.Stdin(), stdin) // a broken pipe shows in the exit status
		}
		p.Stdin().Close()
	}()

	go func() { // this goroutine exits at the latest when the login ends
		var r result
		errOutput := make(chan []byte, 1)
		go func() {
			text, _ := io.ReadAll(io.LimitReader(p.Stderr(), stderr))
			_, _ = io.Copy(io.Discard, p.Stderr())
			errOutput <- text
		}()

		r.Stdout, r.err = io.ReadAll(io.LimitReader(p.Stdout(), stdout+1))
		if int64(len(r.Stdout)) > stdout {
			p.Close()
			r.err = &Error{Class: Transient, Err: fmt.Errorf("the command printed more than %d bytes", stdout)}
		}
		r.Stderr = <-errOutput

		var err error
		if r.Status, err = p.Wait(); r.err == nil {
			r.err = err
		}
		got <- r
	}()

	select {
	case r := <-got:
		return r.Printed, r.err
	case <-ctx.Done():
	}

	select {
	case r := <-got:
		return r.Printed, r.err
	case <-timing.After(ctx, collectGrace):
		return Printed{Status: -1}, context.Cause(ctx)
	}
}
