package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/provenance"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging/feed"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// pipePoll is how often a job whose pipe is still open checks whether its worker could start.
const pipePoll = 100 * time.Millisecond

// A pipedInput streams a pipe to the single worker of a job. It is safe for concurrent use.
type pipedInput struct {
	primary *primary
	emit    func(record.EventData)

	source   atomic.Pointer[feed.Source] // nil if the job streams no pipe
	digest   *provenance.PipeDigest      // nil if an earlier launcher has read the pipe
	watching sync.WaitGroup
}

// openStdin prepares the job's standard input. A pipe that ends before the worker could start becomes one of the input
// files, so that a job which waits in a queue does not need this machine.
func (j *jobRun) openStdin(ctx context.Context) error {
	path := inputs.StdinCopy(j.dir)
	if j.job.StreamsStdin { // the job is taken over
		j.pipe.source.Store(feed.Reopen(path))
		return nil
	}
	pipe := j.opts.Pipe
	if pipe == nil {
		pipe = j.job.TakePipe()
	}
	if pipe == nil {
		return j.job.ReadStdin(ctx, path)
	}

	if f, ok := pipe.(*os.File); ok {
		spool.WidenPipe(f, feed.PipeSize)
	}
	j.pipe.digest = provenance.NewPipeDigest()
	guarded := guardedPipe{pipe: io.TeeReader(pipe, j.pipe.digest), beforeEnd: func() error { return j.pipe.withholdEndIfStopped(j.work) }}
	source, err := feed.NewSource(guarded, path, workload.MaxStdin)
	if err != nil {
		return fmt.Errorf("save standard input: %w", err)
	}
	awaitPipeOrPilot(ctx, source, j.readiness.conditions)
	if source.IsInFile() {
		source.Close()
		j.job.Stdin = path
		return nil
	}

	j.job.StreamsStdin = true
	j.pipe.source.Store(source)
	return ctx.Err()
}

// A guardedPipe calls beforeEnd before it reports the end of a pipe.
type guardedPipe struct {
	pipe      io.Reader
	beforeEnd func() error
}

func (g guardedPipe) Read(p []byte) (int, error) {
	n, err := g.pipe.Read(p)
	if err == io.EOF {
		err = cmp.Or(g.beforeEnd(), err)
	}
	return n, err
}

// signalDelay is how much later than the writer of a pipe the job may learn of a signal that both have received.
const signalDelay = 50 * time.Millisecond

// withholdEndIfStopped returns nil unless the job is being stopped, and otherwise waits until ctx ends. Ctrl-C also kills
// the writer of the pipe, and the worker would finish with a part of its input.
func (p *pipedInput) withholdEndIfStopped(ctx context.Context) error {
	if p.source.Load() == nil { // there is no worker yet
		return nil
	}
	if backoff.Sleep(ctx, signalDelay) && p.primary.ending() {
		<-ctx.Done()
	}
	return ctx.Err()
}

// awaitPipeOrPilot waits until the pipe has ended, a site can start the worker, or no site is about to.
func awaitPipeOrPilot(ctx context.Context, source *feed.Source, conditions func() []siteCondition) {
	isUp := func(c siteCondition) bool { return c.state == record.SiteUp }
	isComing := func(c siteCondition) bool {
		return c.state.LoggingIn() || c.state == record.SiteStarting || c.state == record.SiteQueued
	}

	for {
		select {
		case <-source.Ended():
			return
		case <-ctx.Done():
			return
		case <-timing.After(ctx, pipePoll):
		}

		list := conditions()
		if slices.ContainsFunc(list, isUp) || !slices.ContainsFunc(list, isComing) {
			return
		}
	}
}

// watch reports the end of the pipe, in the background. With save, it then saves the input for a later launcher.
func (p *pipedInput) watch(ctx context.Context, save bool) {
	source := p.source.Load()
	p.watching.Go(func() {
		select {
		case <-source.Ended():
		case <-ctx.Done():
			return
		}
		p.emit(record.Noted{Code: record.NotePipeEnded, Text: "the pipe on standard input has ended"})

		// A short job is not worth writing a large input to the disk.
		if !save || !backoff.Sleep(ctx, inputs.SaveAfter) {
			return
		}
		if err := source.Save(); err != nil {
			p.emit(record.ErrorWarning("", fmt.Errorf("cannot save the standard input for zorilla attach: %w", err)))
		}
	})
}

// serve sends the input to the job's worker. If that is impossible, it ends the job, and the worker is killed while it
// waits for more input.
func (p *pipedInput) serve(ctx context.Context, stream feed.Stream, offset int64) {
	source := p.source.Load()
	if source == nil {
		return
	}
	err := source.Serve(ctx, stream, offset)
	if err == nil {
		return
	}

	switch {
	case !errors.Is(err, feed.ErrNotKept):
		err = fmt.Errorf("read standard input: %w", err)
	case offset == 0:
		err = fmt.Errorf("the worker must start again, but %w", err)
	}
	p.primary.fail(hint.Errorf(err, "save the input to a file, and use --stdin FILE"))
}

// offlineExceptions adds to the function [offlineExceptions].
func (p *pipedInput) offlineExceptions() []string {
	if p.source.Load() == nil {
		return nil
	}
	return []string{"a new worker waits for the piped input"}
}

// isAwaited reports whether the worker has yet to read the end of a streamed input.
func (p *pipedInput) isAwaited() bool {
	source := p.source.Load()
	return source != nil && source.IsAwaited()
}

// close stops reading the pipe, and passes a description of a streamed input to add. The job has left the session.
func (p *pipedInput) close(add func(record.OtherInput)) {
	source := p.source.Load()
	if source == nil {
		return
	}
	p.watching.Wait()
	source.Close()

	size, isComplete := source.Size()
	in := record.OtherInput{Path: "-", Bytes: size}
	if isComplete && p.digest != nil {
		in.Digest = p.digest.String()
	}
	add(in)
}
