package slurm

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

const (
	maxCommands = 4096     // limit on the commands that are served at a time
	maxRequest  = 64 << 20 // room for a script of 4 MiB in which every byte is escaped

	// closingWriteTimeout keeps an srun that does not read its output from blocking the end of the queue.
	closingWriteTimeout = 5 * time.Second
)

// api returns the handlers of the queue's routes.
func (q *Queue) api() *control.API {
	api := control.NewAPI(control.Limits{MaxConns: maxCommands, MaxRequest: maxRequest, Timeout: requestTimeout})
	submitRoute.Handle(api, q.handleSubmit)
	waitRoute.Handle(api, q.handleWait)
	runRoute.Handle(api, q.handleRun)
	cancelRoute.Handle(api, q.handleCancel)
	signalRoute.Handle(api, q.handleSignal)
	holdRoute.Handle(api, q.handleHold)
	flushRoute.Handle(api, q.handleFlush)
	hostsRoute.Handle(api, q.handleHosts)
	return api
}

func (q *Queue) handleSubmit(_ context.Context, s Submission) (accepted, error) {
	b, err := q.submit(&s, nil)
	if err != nil {
		return accepted{}, err
	}
	return accepted{Number: b.jobs[0].Array}, nil
}

func (q *Queue) handleWait(ctx context.Context, request accepted) (exited, error) {
	q.mu.Lock()
	j := q.jobs[request.Number]
	q.mu.Unlock()
	if j == nil {
		return exited{}, fmt.Errorf("job %d not found", request.Number)
	}
	return j.batch.wait(ctx)
}

func (q *Queue) handleRun(ctx context.Context, s Submission, stream *control.Stream) (exited, error) {
	defer context.AfterFunc(q.closing, func() { stream.LimitWrites(closingWriteTimeout) })()
	b, err := q.submit(&s, func(output record.OutputWritten) {
		stream.Event(record.Event{Time: time.Now(), Data: output})
	})
	if err != nil {
		return exited{}, err
	}
	end, err := b.wait(ctx)
	if err != nil {
		q.each([]int{b.jobs[0].Number}, q.cancel)
	}
	return end, err
}

// wait returns the exit status of a batch when all its jobs have ended.
func (b *batch) wait(ctx context.Context) (exited, error) {
	select {
	case <-b.done:
	case <-ctx.Done():
	}
	// Check b.done first. A closing queue ends its jobs and then cancels ctx, so both channels may be
	// closed.
	select {
	case <-b.done:
		return exited{Exit: b.exit}, nil
	default:
		return exited{}, ctx.Err()
	}
}

func (q *Queue) handleCancel(_ context.Context, request cancelRequest) (control.None, error) {
	q.each(request.Jobs, q.cancel)
	return control.None{}, nil
}

func (q *Queue) handleSignal(_ context.Context, request signalRequest) (control.None, error) {
	return control.None{}, q.signal(request.Jobs, request.Options)
}

func (q *Queue) handleHold(_ context.Context, request holdRequest) (control.None, error) {
	q.each(request.Jobs, func(j *queuedJob) { j.held = request.Hold })
	return control.None{}, nil
}

func (q *Queue) handleFlush(context.Context, control.None) (flushed, error) {
	var reply flushed
	q.update(func() { reply.Unwritten = q.log.unwrittenLines() })
	return reply, nil
}

func (q *Queue) handleHosts(context.Context, control.None) ([]Host, error) {
	info, err := q.Info(q.ctx)
	if err != nil {
		return nil, err
	}
	var hosts []Host
	for _, p := range info.Pilots {
		hosts = append(hosts, Host{
			Name:      hostName(p.Name),
			Cores:     int(max(p.Offer.Cores, p.Offer.Slots)),
			Megabytes: int(p.Offer.Memory >> 20),
			GPUs:      int(p.Offer.GPUs),
		})
	}
	return hosts, nil
}

// hostName turns the name that a pilot reports into one word, because programs parse our tables.
func hostName(name string) string {
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r > 'z' || r == '^' || r == ',' {
			return '_'
		}
		return r
	}, name)
}
