package steal

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/jel"
)

// Election is the name of the leader's election in the pool.
const Election = "leader"

// Program describes the work to distribute. Its tasks are numbered from 0 to Tasks-1.
type Program struct {
	Tasks int
	// Joined is called when this worker has joined the pool. It returns the number of tasks to run at a
	// time.
	Joined func(jel.Event) (cores int)
	// Solve runs one task. Each call is made on its own goroutine.
	Solve func(task int) (value int64, took time.Duration)
}

// member connects a [Worker] to a pool, sockets and goroutines.
type member struct {
	Program
	pool    *jel.Pool
	me      jel.Event
	began   time.Time
	caller  caller
	running sync.WaitGroup
	changed chan struct{} // signals that the worker needs a Step; has capacity 1

	mu     sync.Mutex
	worker *Worker
	peers  map[ID]peer
}

// Run joins the pool and works until all tasks are done. It returns the results on the worker that
// terminates the pool, and [jel.ErrTerminated] on all others. It does not wait for a running task that
// another worker has already finished.
func Run(ctx context.Context, pool *jel.Pool, p Program) ([]Result, error) {
	m := &member{Program: p, pool: pool, began: time.Now(), changed: make(chan struct{}, 1), peers: make(map[ID]peer),
		caller: caller{tasks: p.Tasks, idle: make(map[ID]*conn)}}
	defer m.running.Wait()
	l, err := net.ListenTCP("tcp", nil)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	secret := rand.Text()
	if m.me, err = pool.Join(ctx, port+" "+secret); err != nil {
		return nil, err
	}
	m.worker = New(ID(m.me.Seq), p.Tasks, p.Joined(m.me), uint64(m.began.UnixNano()))
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	m.running.Go(func() { stop(m.accept(working, l, secret)) })
	m.running.Go(func() { stop(m.follow(working)) })
	for {
		results, complete, pause := m.step(working)
		if complete {
			_, err := pool.Terminate(ctx, "")
			return results, err
		}
		select {
		case <-m.changed:
		case <-time.After(pause):
		case <-working.Done():
			return nil, context.Cause(working)
		}
	}
}

// update calls change with the lock held, and schedules the next step.
func (m *member) update(change func(now mono.Instant)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(mono.At(time.Since(m.began)))
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

func (m *member) step(ctx context.Context) (results []Result, complete bool, pause time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := mono.At(time.Since(m.began))
	start, calls, next := m.worker.Step(now)
	for _, task := range start {
		go func() {
			value, took := m.Solve(task)
			m.update(func(mono.Instant) { m.worker.Finished(Result{Task: task, Value: value, Took: took}) })
		}()
	}
	for _, c := range calls {
		to := m.peers[c.To]
		m.running.Go(func() {
			reply := m.caller.call(ctx, to, c.Message)
			m.update(func(now mono.Instant) { m.worker.Returned(now, c, reply) })
		})
	}
	results, complete = m.worker.Results()
	return results, complete, next.Sub(now)
}

func (m *member) accept(ctx context.Context, l net.Listener, secret string) error {
	answer := func(request Message) (reply Message) {
		m.update(func(now mono.Instant) { reply = m.worker.Answer(now, request) })
		return reply
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return fmt.Errorf("accept connections from other workers: %w", err)
		}
		m.running.Go(func() { newConn(ctx, c).serve(secret, m.Tasks, answer) })
	}
}

// follow enters the leader election, and passes membership events to the worker until the pool terminates.
func (m *member) follow(ctx context.Context) error {
	if _, err := m.pool.Elect(ctx, Election); err != nil {
		return err
	}
	ids := make(map[string]ID)
	for e, err := range m.pool.Events(ctx, 0) {
		if err != nil {
			return err
		}
		if e.Kind == jel.Terminated {
			return jel.ErrTerminated
		}
		m.update(func(mono.Instant) {
			switch id := ids[e.Member]; e.Kind {
			case jel.Joined:
				id = ID(e.Seq)
				port, secret, _ := strings.Cut(e.Data, " ")
				ids[e.Member] = id
				m.peers[id] = peer{id, e.Site == m.me.Site, net.JoinHostPort(e.Host, port), secret}
				fallthrough
			case jel.Alive:
				m.worker.Add(id, m.peers[id].near)
			case jel.Left, jel.Died, jel.MaybeDead:
				m.worker.Remove(id)
			case jel.Elected:
				m.worker.Elect(id)
			}
		})
	}
	return errors.New("the pool has removed this worker")
}
