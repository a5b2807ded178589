package gat

import (
	"context"
	"fmt"
	"io"
	"time"
)

// collectGrace is how long a process that was closed may still take to end.
const collectGrace = 3 * time.Second

// Printed is what a process wrote to its end.
type Printed struct {
	Stdout, Stderr []byte
	Status         int // exit status, see [Process]
}

// Collect gives a process its input, which may be nil, and returns what it printed. One that
// prints more than stdout bytes is closed, with an error; of its standard error it returns the
// first stderr bytes. Ctx is the one that the process was started with. It returns soon after ctx has ended also where the host neither ends the process nor
// the conversation, as one does whose disks hang.
func Collect(ctx context.Context, p Process, stdin io.Reader, stdout, stderr int64) (Printed, error) {
	type result struct {
		Printed
		err error
	}
	got := make(chan result, 1)
	go func() { // nothing can interrupt the reader, so nobody waits for it
		if stdin != nil {
			_, _ = io.Copy(p.Stdin(), stdin) // a broken pipe shows in the exit status
		}
		p.Stdin().Close()
	}()
	go func() { // ends with the login at the latest
		var r result
		said := make(chan []byte, 1)
		go func() {
			text, _ := io.ReadAll(io.LimitReader(p.Stderr(), stderr))
			_, _ = io.Copy(io.Discard, p.Stderr())
			said <- text
		}()
		r.Stdout, r.err = io.ReadAll(io.LimitReader(p.Stdout(), stdout+1))
		if int64(len(r.Stdout)) > stdout {
			p.Close()
			r.err = &Error{Class: Transient, Err: fmt.Errorf("more than %d bytes of output", stdout)}
		}
		r.Stderr = <-said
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
	timer := time.NewTimer(collectGrace)
	defer timer.Stop()
	select {
	case r := <-got:
		return r.Printed, r.err
	case <-timer.C:
		return Printed{Status: -1}, context.Cause(ctx)
	}
}
