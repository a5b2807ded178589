package runner

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Timeouts for the end of a job.
const (
	haltTimeout  = 4 * time.Second                   // wait for the end of a job that was canceled immediately
	stopTimeout  = wire.GracePeriod + 30*time.Second // wait for the end of a job that was canceled gracefully
	hurryTimeout = 1500 * time.Millisecond           // replaces the rest of stopTimeout after a request to stop at once
	leaveTimeout = 5 * time.Second                   // further wait, for the job to end after its downloads were stopped
)

// offlineCheck is how often a job that is being stopped checks whether this machine is offline. The first check comes no
// sooner, because a machine that has just woken needs a moment to reconnect.
const offlineCheck = 5 * time.Second

// interrupted is the end event of a job that the user has canceled without waiting for its results.
var interrupted = core.JobEnded{Outcome: job.Interrupted, Exit: record.ExitInterrupted}

// wait waits until the job or ctx ends. A request to stop at once kills the workers, but the job then still has a moment
// to download its finished results.
func (j *jobRun) wait(ctx context.Context, stop Stopper) (core.JobEnded, error) {
	select {
	case over := <-j.primary.ended:
		return over, j.causeOf(over)
	case <-ctx.Done():
		return interrupted, nil
	case <-stop.Graceful:
	case <-stop.Now:
	case <-j.requests.Graceful:
	case <-j.requests.Now:
	}

	j.record.Journal.SetStopping()
	j.primary.stop(job.Interrupted, true)
	j.outputs.StopWaiting()
	return j.waitWhileStopping(ctx, stop)
}

// waitWhileStopping waits for the end of a job that is being stopped. After a timeout it stops the downloads, and after a
// second one it gives up the remaining results.
func (j *jobRun) waitWhileStopping(ctx context.Context, stop Stopper) (core.JobEnded, error) {
	stopDownloads := timing.After(ctx, stopTimeout)
	var giveUp <-chan time.Time // set when the downloads have been stopped
	checkOffline := timing.After(ctx, offlineCheck)
	now := stop.Now
	requestedNow := j.requests.Now

	hurry := func() {
		now = nil
		requestedNow = nil
		j.hurried = true
		j.primary.hurry()
		if giveUp == nil {
			stopDownloads = timing.After(ctx, hurryTimeout)
		}
	}
	if closed(now) || closed(requestedNow) { // also if the job has ended meanwhile
		hurry()
	}

	for {
		select {
		case over := <-j.primary.ended:
			return over, j.causeOf(over)
		case <-ctx.Done():
			return interrupted, nil
		case <-now:
			hurry()
		case <-requestedNow:
			hurry()
		case <-checkOffline:
			checkOffline = timing.After(ctx, offlineCheck)
			if j.waitsInVain(ctx) {
				j.stopCollecting()
			}
		case <-stopDownloads:
			wasReceiving := j.outputs.StopReceiving()
			if j.hurried && !wasReceiving {
				j.stopCollecting()
				return interrupted, nil
			}
			giveUp = timing.After(ctx, leaveTimeout)
		case <-giveUp:
			j.stopCollecting()
			if j.hurried {
				return interrupted, nil
			}
		}
	}
}

// stopCollecting ends a job that is being stopped without the results that are still at the sites.
func (j *jobRun) stopCollecting() {
	j.cutShort = true
	j.primary.stop(job.Interrupted, false)
}

// causeOf returns the error that explains the end of a job, or nil.
func (j *jobRun) causeOf(end core.JobEnded) error {
	err := j.demand.Cause(end)
	noHostHasModel := j.job.Request.Spec.GPUModel != "" && j.demand.AllFailedWith(host.ErrNoGPUModel)
	if err != nil && !j.hasStarted() && noHostHasModel {
		return &inputs.UsageError{Err: err}
	}
	return err
}

// waitsInVain reports whether a job that is being stopped waits only for sites that this machine cannot reach, because
// it is offline. Their results remain for zorilla attach. See TestInterruptWhileOffline.
func (j *jobRun) waitsInVain(ctx context.Context) bool {
	return j.session.IsOffline(ctx) && j.primary.awaitsOnlyUnheard(ctx)
}

// During runs f with a context that is canceled when stop.Graceful or stop.Now is closed. If f fails after
// that, the error matches [context.Canceled].
func (stop Stopper) During(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-stop.Graceful:
		case <-stop.Now:
		case <-ctx.Done():
		}
		cancel()
	}()

	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}

// interruptible runs f with a context that is canceled by any stop request, graceful or not. It is for the
// steps before the job has workers that could be stopped gracefully.
func (j *jobRun) interruptible(ctx context.Context, stop Stopper, f func(context.Context) error) error {
	return stop.During(ctx, func(ctx context.Context) error { return j.requests.During(ctx, f) })
}

var errInterrupted = fmt.Errorf("interrupted: %w", context.Canceled)

// stopRequests are the requests to stop a job that come from its session or its control socket.
type stopRequests struct {
	Stopper
	stopGracefully, stopNow func() // close Stopper.Graceful and Stopper.Now; they may be called repeatedly
}

func newStopRequests() stopRequests {
	graceful := make(chan struct{})
	now := make(chan struct{})
	return stopRequests{
		Stopper:        Stopper{Graceful: graceful, Now: now},
		stopGracefully: sync.OnceFunc(func() { close(graceful) }),
		stopNow:        sync.OnceFunc(func() { close(now) }),
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// cancel requests the end of the job, gracefully or at once. It does not wait.
func (j *jobRun) cancel(now bool) {
	if now {
		j.requests.stopNow()
	} else {
		j.requests.stopGracefully()
	}
}
