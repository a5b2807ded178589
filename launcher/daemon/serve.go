package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// maxConnections bounds the commands that are served at a time; more wait to be accepted.
const maxConnections = 16 << 10

// Serve is the background process. It starts the session that opts.Name names, and takes requests until
// that has ended. In and out lead to [Start]. When ctx ends the session goes down gracefully.
func Serve(ctx context.Context, opts runner.Config, in io.Reader, out io.Writer) {
	up := newCommand(newConn(in, out))
	go up.listen() // a read of standard input cannot be broken off; it ends with the process
	fail := func(outcome record.Outcome, exit int, err error) {
		up.tell(resultOf(runner.Result{Outcome: outcome, Exit: exit, Err: err}))
	}
	l, err := claim(opts.State, opts.Name)
	if err != nil {
		fail(record.OutcomeUsage, record.ExitUsage, err)
		return
	}
	changed := make(chan struct{}, 1)
	var hadSlot atomic.Bool // its pilot may have left again while another login took long
	opts.Ask = up.ask
	opts.Events = func(e record.Event) {
		if c, ok := e.Data.(record.SiteChanged); ok && c.Slots > 0 {
			hadSlot.Store(true)
		}
		up.event(e)
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	s, err := runner.Up(context.WithoutCancel(ctx), opts)
	if err != nil {
		l.Close()
		fail(record.OutcomeSites, record.ExitSites, err)
		return
	}
	defer context.AfterFunc(ctx, func() { s.Stop(false) })()
	v := &server{session: s, version: opts.Version, closed: make(chan struct{})}
	v.wg.Go(func() { v.accept(l) })
	defer v.wg.Wait()

	if err = awaitSlot(s, up, changed, hadSlot.Load); err == nil {
		up.tell(message{Info: new(s.Info())})
	} else {
		s.Stop(true)
	}
	end := s.Wait()
	l.Close()
	close(v.closed)
	if errors.Is(err, context.Canceled) {
		end.Outcome, end.Exit = record.OutcomeInterrupted, record.ExitInterrupted
	} else if err != nil {
		end.Outcome, end.Exit, end.Err = record.OutcomeSites, record.ExitSites, err
	}
	up.tell(resultOf(end))
}

func claim(stateDir, name string) (net.Listener, error) {
	state, err := record.OpenState(stateDir)
	if err != nil {
		return nil, err
	}
	l, err := state.ClaimSession(name)
	if errors.Is(err, record.ErrRunning) {
		err = fmt.Errorf("session %s is up already; \"zorilla down %[1]s\" ends it, --name starts another beside it", name)
	}
	return l, err
}

// awaitSlot returns when the session can take jobs, or why it never will.
func awaitSlot(s *runner.Runner, up *command, changed <-chan struct{}, hadSlot func() bool) error {
	for {
		_, supplied := s.Supply.Short()
		if err := s.Supply.Exhausted(); err != nil {
			return err
		}
		if ready(s.Sites, s.Info(), hadSlot()) {
			return nil
		}
		select {
		case <-changed:
			continue
		case <-supplied:
			continue
		case <-up.graceful:
		case <-up.now:
		case <-up.gone:
		case <-s.Stopping():
		}
		return context.Canceled
	}
}

// ready reports whether the user has nothing to wait for: no login may still ask something, and
// a slot has come, or the sites that are left bring pilots only when there is work.
func ready(list []*sites.Site, info runner.Info, hadSlot bool) bool {
	coming, standby := false, false
	for _, site := range list {
		var state record.SiteChanged
		if i := slices.IndexFunc(info.Sites, func(c record.SiteChanged) bool { return c.Site == site.Name }); i >= 0 {
			state = info.Sites[i]
		}
		switch {
		case state.State == record.SiteStandby, state.State == "" && site.After > 0 && !site.Kind.MakesHosts:
			standby = true
		case state.State == "", state.State == record.SiteConnecting:
			return false
		case state.State != record.SiteFailed:
			coming = true
		}
	}
	return hadSlot || standby && !coming
}

type server struct {
	session *runner.Runner
	version string
	closed  chan struct{} // the session has ended, and its name is free
	wg      sync.WaitGroup
}

func (v *server) accept(l net.Listener) {
	semaphore := make(chan struct{}, maxConnections)
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(100 * time.Millisecond) // out of descriptors
			continue
		}
		semaphore <- struct{}{}
		v.wg.Go(func() {
			defer func() { <-semaphore }()
			defer c.Close()
			v.serve(c)
		})
	}
}

func (v *server) serve(socket net.Conn) {
	c := newCommand(newConn(socket, impatient{socket, v.session.Stopping()}))
	late := time.AfterFunc(patience, func() { socket.Close() })
	m, err := c.receive()
	if !late.Stop() || err != nil {
		return
	}
	v.wg.Go(c.listen)
	switch {
	case m.Status:
		c.tell(message{Info: new(v.session.Info())})
	case m.Down:
		v.session.Stop(m.Now)
		<-v.closed
		c.tell(resultOf(v.session.Wait()))
	case m.Run != nil:
		c.tell(resultOf(v.run(c, m.Run)))
	}
}

// run runs a job. It goes on when its command dies, unless it is unlisted: then nobody could find it.
func (v *server) run(c *command, q *runRequest) runner.Result {
	if q.Version != "" && q.Version != v.version {
		return runner.Result{Outcome: record.OutcomeUsage, Exit: record.ExitUsage,
			Err: fmt.Errorf("session %s is of zorilla %s, and this is %s; end it with \"zorilla down %[1]s\", or write --new", v.session.Name, v.version, q.Version)}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if q.Job.Unlisted {
		v.wg.Go(func() { <-c.gone; cancel() })
	}
	if q.Job.Packages != nil {
		q.Job.Packages.Delegate(c.preparePackages)
	}
	opts := runner.Options{Events: c.event}
	return v.session.RunJob(ctx, q.Job, opts, runner.Stopper{Graceful: c.graceful, Now: c.now})
}

// impatient writes to a command. One that does not read, for it is suspended, holds back its own
// job, but not the end of the session.
type impatient struct {
	socket   net.Conn
	stopping <-chan struct{}
}

func (w impatient) Write(p []byte) (written int, err error) {
	for {
		if err := w.socket.SetWriteDeadline(time.Now().Add(patience)); err != nil {
			return written, err
		}
		n, err := w.socket.Write(p[written:])
		if written += n; !errors.Is(err, os.ErrDeadlineExceeded) {
			return written, err
		}
		select {
		case <-w.stopping:
			return written, err
		default:
		}
	}
}
