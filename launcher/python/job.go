package python

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	// exitDisconnected is the exit status of a Python worker whose connection to the pool was closed.
	exitDisconnected = 75
	// exitTimeout is how long to wait for a worker's exit status after its connection to the pool has
	// closed. After that the worker counts as lost, and the function call that it was executing runs
	// again.
	exitTimeout = 10 * time.Second
)

// A job is a group of workers that were requested together. Each starts as soon as it has a slot.
type job struct {
	pool   *Pool
	number int

	mu       sync.Mutex
	attempts map[[2]int]*attempt
}

type attempt struct {
	connected bool
	ended     chan struct{}
	exitText  string // the exit status or signal, if the process exited by itself; set before ended is closed
}

// run runs the job and returns when its workers have ended. It stops them when ctx ends. If sites is not empty,
// the workers start only there.
func (j *job) run(ctx context.Context, workers int, env, sites []string) error {
	p := j.pool
	out := filepath.Join(p.dir, strconv.Itoa(j.number))
	channel := out + ".sock"

	spec := p.workerSpec(env)
	spec.Workers = workers
	spec.Min = 1
	spec.Out = out
	spec.Pool.Channel = channel
	if needs := (wire.Requirements{Sites: sites}); needs.Validate() == nil { // a job can name only a few sites
		spec.Pool.Sites = sites
	}

	submission, err := p.Session.Prepare(spec)
	if err != nil {
		p.notify("started", j.number, p.dir)
		return err
	}

	root := p.dir
	if project := submission.Resolved().Project; project != nil {
		root = project.Root
	}
	p.notify("started", j.number, root)

	defer func() {
		if !results.HasSetAside(out) { // a warning has named those files, and they have no other copy
			_ = disk.Remove(out) // the directory holds only temporary files
		}
	}()

	l, err := control.Listen(channel)
	if err != nil {
		return err
	}
	j.attempts = make(map[[2]int]*attempt)

	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			wg.Go(func() { j.serve(ctx, c) })
		}
	})

	r := submission.Run(context.WithoutCancel(ctx), frontend.Hooks{Events: j.event, Stop: frontend.Stopper{Graceful: ctx.Done()}})
	switch r.Outcome {
	case record.OutcomeOK, record.OutcomeApp: // Python was already notified of each worker's end
		if j.neverConnected() {
			return r.Err
		}
		return nil
	case record.OutcomeInterrupted:
		return errors.New("the pool's session was shut down")
	}
	return r.Err
}

func (j *job) neverConnected() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !slices.ContainsFunc(slices.Collect(maps.Values(j.attempts)), func(a *attempt) bool { return a.connected })
}

// attempt returns the state of an attempt, and creates it if necessary. The caller must hold j.mu.
func (j *job) attempt(rank, number int) *attempt {
	key := [2]int{rank, number}
	if j.attempts[key] == nil {
		j.attempts[key] = &attempt{ended: make(chan struct{})}
	}
	return j.attempts[key]
}

func (j *job) event(e record.Event) {
	switch d := e.Data.(type) {
	case record.OutputWritten:
		j.pool.notify("print", d.Stream, string(d.Data))
	case record.WorkerChanged:
		if d.State.Ended() && d.State != record.WorkerDone {
			j.ended(d)
		}
		// Report that the job has one worker fewer, because it replaces only workers that are lost.
		if d.State == record.WorkerDone {
			j.pool.notify("fewer", j.number)
		}
	default:
		j.pool.Events(e)
	}
}

func (j *job) ended(w record.WorkerChanged) {
	j.mu.Lock()
	defer j.mu.Unlock()
	a := j.attempt(w.Rank, w.Attempt)
	select {
	case <-a.ended:
		return
	default:
	}
	if w.Exit != nil && *w.Exit != exitDisconnected {
		a.exitText = cmp.Or(w.Signal, fmt.Sprintf("exit status %d", *w.Exit)) + format.Because(format.WithHints(w.Reason, w.Hints))
	}
	close(a.ended)
}

// serve forwards messages between one worker's connection and the user's Python process, and then reports
// to that process how the worker ended.
func (j *job) serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	var identity access.ChannelWorker
	if wire.ReadValue(c, access.MaxChannelFrame, &identity) != nil {
		return
	}

	j.mu.Lock()
	a := j.attempt(identity.Rank, identity.Attempt)
	duplicate := a.connected
	a.connected = true
	j.mu.Unlock()
	if duplicate {
		return
	}

	w := j.pool.add(c)
	j.pool.notify("opened", w.number, j.number, identity.Site, hostName(identity.Site, identity.Host))
	j.pool.relay(w, a.ended)

	exitText := ""
	select {
	case <-a.ended:
		exitText = a.exitText
	case <-time.After(exitTimeout):
	case <-ctx.Done():
	}
	j.pool.notify("closed", w.number, exitText)
}
