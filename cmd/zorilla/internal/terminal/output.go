package terminal

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// partialLineBackoff sets the intervals at which an unfinished line, such as a progress bar, is shown.
var partialLineBackoff = backoff.Policy{First: time.Second, Max: time.Minute}

// output shows the output of a run's workers. The output of a single worker is passed through unchanged,
// so that a file receives the exact bytes and a terminal shows progress bars. The output of several
// workers is shown in whole lines.
type output struct {
	screen     *Screen
	wholeLines bool          // output is buffered into whole lines
	prefix     bool          // each line is prefixed with the rank
	failed     func(error)   // called when a write to standard output fails
	stop       chan struct{} // stops showPartialLines; nil if it has not started
	wg         sync.WaitGroup

	mu      sync.Mutex
	streams map[streamKey]*stream
	newest  map[int]int  // newest attempt of each restarted rank
	wrote   map[int]bool // ranks whose newest attempt wrote to standard output
	mixed   map[int]bool // ranks with output of an older attempt in standard output
	file    appendedFile
}

type streamKey struct {
	rank int
	name record.Stream
}

// stream is the standard output or standard error of one worker.
type stream struct {
	io.Writer
	lines        *spool.Lines  // nil if bytes are passed through unchanged
	showsPartial bool          // unfinished lines are shown periodically
	next         time.Time     // when to show the unfinished line next; zero if there is none
	wait         time.Duration // interval that follows next
}

func newOutput(s *Screen, workers int, prefix bool, failed func(error)) *output {
	o := &output{screen: s, wholeLines: prefix || workers > 1, prefix: prefix, failed: failed,
		streams: make(map[streamKey]*stream), newest: make(map[int]int), wrote: make(map[int]bool), mixed: make(map[int]bool)}
	if f, ok := s.stdout.(*os.File); ok && !o.wholeLines {
		o.file = newAppendedFile(f)
	}
	return o
}

// Write shows a piece of a worker's output. It drops output from an attempt that has been replaced.
func (o *output) Write(e record.OutputWritten) {
	rank := e.Rank
	name := e.Stream
	p := e.Data
	o.mu.Lock()
	defer o.mu.Unlock()
	if e.Attempt > 0 && e.Attempt < o.newest[rank] {
		return
	}

	s := o.streams[streamKey{rank, name}]
	if s == nil {
		s = o.open(rank, name)
		o.streams[streamKey{rank, name}] = s
	}

	n, err := s.Write(p)
	if bytes.IndexByte(p, '\n') >= 0 {
		s.next = time.Time{}
	}
	if name != record.Stdout {
		return // a closed standard error must not end the run
	}

	o.wrote[rank] = true
	o.file.wrote += int64(n)
	if err != nil {
		o.failed(err)
	}
}

// open returns a new stream for one output of a worker.
func (o *output) open(rank int, name record.Stream) *stream {
	w := o.screen.Stdout()
	tty := o.screen.OutTTY
	interactive := o.screen.OutTTY || o.screen.joined
	if name == record.Stderr {
		w = o.screen.Stderr()
		tty = o.screen.ErrTTY
		interactive = true
	}
	if !o.wholeLines {
		return &stream{Writer: w}
	}
	// A program that reads our standard output needs each line exactly once. A person also wants to see
	// unfinished lines.
	opts := spool.LinesOptions{Terminate: true, States: interactive || o.prefix}
	if o.prefix || tty {
		opts.Prefix = fmt.Sprintf("[%d] ", rank)
	}
	if opts.States && o.stop == nil {
		o.stop = make(chan struct{})
		o.wg.Go(o.showPartialLines)
	}
	l := spool.NewLines(w, opts)
	return &stream{Writer: l, lines: l, showsPartial: opts.States}
}

// showPartialLines periodically shows unfinished lines, until o.stop is closed.
func (o *output) showPartialLines() {
	tick := time.NewTicker(partialLineBackoff.First / 2)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			o.mu.Lock()
			for _, s := range o.streams {
				s.showPartialLine(now)
			}
			o.mu.Unlock()
		case <-o.stop:
			return
		}
	}
}

func (s *stream) showPartialLine(now time.Time) {
	switch {
	case !s.showsPartial || !s.lines.Unfinished(): // there is no partial line to show
	case s.next.IsZero():
		s.next = now.Add(partialLineBackoff.First / 2)
		s.wait = partialLineBackoff.First
	case !now.Before(s.next):
		_ = s.lines.Show()
		s.next = now.Add(s.wait)
		s.wait = partialLineBackoff.Next(s.wait)
	}
}

// restarted records that a worker was restarted, which invalidates its earlier output. If standard output
// is a regular file that only this worker wrote to, the earlier output is removed from it.
func (o *output) restarted(rank, attempt int) {
	o.finish(rank)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.newest[rank] = attempt
	if o.wrote[rank] && !o.file.truncate() {
		o.mixed[rank] = true
	}
	delete(o.wrote, rank)
}

// Mixed returns the number of workers for which standard output contains output of a replaced attempt.
func (o *output) Mixed() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mixed)
}

// finish flushes and closes a worker's streams.
func (o *output) finish(rank int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range []record.Stream{record.Stdout, record.Stderr} {
		key := streamKey{rank, name}
		if s := o.streams[key]; s != nil && s.lines != nil {
			s.lines.Close()
		}
		delete(o.streams, key)
	}
}

// Close flushes and closes the streams of all workers.
func (o *output) Close() {
	if o.stop != nil {
		close(o.stop)
		o.wg.Wait()
	}
	for key := range o.streams {
		o.finish(key.rank)
	}
}

// appendedFile is a regular file that a program's output is appended to.
type appendedFile struct {
	f     *os.File // nil if the output is not a regular file
	start int64    // initial size in bytes
	wrote int64    // bytes appended by this process
}

func newAppendedFile(f *os.File) appendedFile {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return appendedFile{}
	}
	return appendedFile{f: f, start: info.Size()}
}

// truncate truncates the file to its initial size and reports whether it succeeded. It does nothing if the
// size shows that another writer has changed the file.
func (f *appendedFile) truncate() bool {
	if f.f == nil {
		return false
	}
	info, err := f.f.Stat()
	if err != nil || info.Size() != f.start+f.wrote || f.f.Truncate(f.start) != nil {
		return false
	}
	f.wrote = 0
	_, err = f.f.Seek(f.start, io.SeekStart)
	return err == nil
}
