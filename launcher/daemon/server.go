package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const (
	maxConns   = 16 << 10
	maxRequest = 1 << 30 // bytes; large because a sweep's request has the values of all its tasks
)

// session is the part of a [runner.Runner] that the server uses.
type session interface {
	Info() runner.Info
	RunJob(context.Context, workload.Job, runner.Options, runner.Stopper) runner.Result
	AskFiles(context.Context, sitefiles.Query) (sitefiles.Reply, error)
	Stop(now bool)
	Stopping() <-chan struct{}
	Wait() runner.Result
}

// A server serves the routes of one session.
type server struct {
	session  session
	version  string
	listener net.Listener
	control  *control.Server
	ended    chan struct{} // closed when the session has ended and its name is free
}

// startServer serves a session on l. The caller must call wait.
func startServer(s session, version string, l net.Listener) *server {
	srv := &server{session: s, version: version, listener: l, ended: make(chan struct{})}
	api := control.NewAPI(control.Limits{MaxConns: maxConns, MaxRequest: maxRequest, Timeout: timeout})
	infoRoute.Handle(api, srv.info)
	submitRoute.Handle(api, srv.submit)
	filesRoute.Handle(api, srv.askFiles)
	downRoute.Handle(api, srv.down)
	srv.control = api.Serve(l)
	return srv
}

// wait returns the session's result when the session has ended and all replies are sent.
func (srv *server) wait() runner.Result {
	end := srv.session.Wait()
	// Closing the listener frees the session's name. It must happen before the reply to down, so that
	// "zorilla down && zorilla up" works.
	_ = srv.listener.Close() // a socket that remains is reported as a dead session
	close(srv.ended)
	_ = srv.control.Close() // ignore the error, which can only be the listener's error again
	return end
}

func (srv *server) info(context.Context, control.None) (runner.Info, error) {
	return srv.session.Info(), nil
}

func (srv *server) askFiles(ctx context.Context, q sitefiles.Query) (filesReply, error) {
	reply, err := srv.session.AskFiles(ctx, q)
	_, failed := errors.AsType[*sitefiles.SiteError](err)
	return filesReply{Reply: reply, Failures: hint.Of(err), SiteFailed: failed}, nil
}

func (srv *server) down(_ context.Context, request control.StopRequest) (result, error) {
	srv.session.Stop(request.Now)
	<-srv.ended
	return encodeResult(srv.session.Wait()), nil
}

// accepts reports whether a client of the given version may change the session.
func (srv *server) accepts(version string) bool { return version == "" || version == srv.version }

func (srv *server) submit(ctx context.Context, request submission, stream *control.Stream) (result, error) {
	if !srv.accepts(request.Version) {
		name := srv.session.Info().Name
		err := fmt.Errorf("session %s runs zorilla %s, but this command is zorilla %s", name, srv.version, request.Version)
		err = hint.Errorf(err, "run zorilla down %s to end the session, or add --new to run outside it", name)
		return encodeResult(usageResult(err)), nil
	}
	job, err := decode[workload.Job](request.Job)
	if err != nil {
		return result{}, err
	}
	defer job.LimitHeap()()
	job.Packages.Delegate(stream.PreparePackages)
	// A job continues when the submitting command exits. An unlisted job is cancelled instead, because
	// "zorilla ps" does not show it and the user could not find it again.
	if !job.Unlisted {
		ctx = context.WithoutCancel(ctx)
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	done := make(chan struct{})
	defer close(done)
	wg.Go(func() {
		select {
		case <-srv.session.Stopping():
			stream.LimitWrites(timeout)
		case <-done:
		}
	})
	opts := runner.Options{Events: stream.Event}
	if request.Pipe != "" {
		pipe, err := dialPipe(ctx, request.Pipe)
		if err != nil {
			return result{}, err
		}
		defer pipe.Close()
		opts.Pipe = pipe
	}
	stop := runner.Stopper{Graceful: stream.Stop(), Now: stream.StopNow()}
	return encodeResult(srv.session.RunJob(ctx, job, opts, stop)), nil
}

var _ session = (*runner.Runner)(nil)
