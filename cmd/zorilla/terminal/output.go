package terminal

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// partialLineBackoff paces how often the state of an unfinished line is shown.
var partialLineBackoff = backoff.Policy{First: time.Second, Max: time.Minute}

// output shows what the workers of a run print. The bytes of a single worker are passed on
// as they come: a file gets what the program wrote, a terminal shows its progress.
// Several workers are shown in whole lines.
type output struct {
	screen *Screen
	whole  bool          // in whole lines
	prefix bool          // with the rank before each
	failed func(error)   // standard output cannot be written
	stop   chan struct{} // ends the telling of states; nil: it has not begun
	wg     sync.WaitGroup

	mu      sync.Mutex
	streams map[streamKey]*stream
	newest  map[int]int  // attempt of each rank that was started again
	wrote   map[int]bool // ranks of which standard output has something of their newest attempt
	mixed   map[int]bool // and of an older one
	file    grownFile
}

type streamKey struct {
	rank int
	name record.Stream
}

// stream is one output of one worker.
type stream struct {
	io.Writer
	lines *spool.Lines  // nil: bytes as they are
	tells bool          // how far an unfinished line is
	next  time.Time     // when the state of an unfinished line is to be shown; zero: there was none
	wait  time.Duration // after that
}

func newOutput(s *Screen, workers int, prefix bool, failed func(error)) *output {
	o := &output{screen: s, whole: prefix || workers > 1, prefix: prefix, failed: failed,
		streams: make(map[streamKey]*stream), newest: make(map[int]int), wrote: make(map[int]bool), mixed: make(map[int]bool)}
	if f, ok := s.stdout.(*os.File); ok && !o.whole {
		o.file = newGrownFile(f)
	}
	return o
}

// Write shows a piece of output, unless a newer attempt has taken the place of its own.
func (o *output) Write(e record.OutputWritten) {
	rank, name, p := e.Rank, e.Stream, e.Data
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
		return // who closes the pipe of our own messages does not end a run
	}
	o.wrote[rank] = true
	o.file.wrote += int64(n)
	if err != nil {
		o.failed(err)
	}
}

// open returns the stream for one output.
func (o *output) open(rank int, name record.Stream) *stream {
	w, tty, people := o.screen.Stdout(), o.screen.OutTTY, o.screen.OutTTY || o.screen.joined
	if name == record.Stderr {
		w, tty, people = o.screen.Stderr(), o.screen.ErrTTY, true
	}
	if !o.whole {
		return &stream{Writer: w}
	}
	// Programs that read our standard output want each line once. People want to see how
	// far it is, too.
	opts := spool.LinesOptions{Terminate: true, States: people || o.prefix}
	if o.prefix || tty {
		opts.Prefix = fmt.Sprintf("[%d] ", rank)
	}
	if opts.States && o.stop == nil {
		o.stop = make(chan struct{})
		o.wg.Go(o.tellStates)
	}
	l := spool.NewLines(w, opts)
	return &stream{Writer: l, lines: l, tells: opts.States}
}

// tellStates shows now and then how far the lines are that have no end yet.
func (o *output) tellStates() {
	tick := time.NewTicker(partialLineBackoff.First / 2)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			o.mu.Lock()
			for _, s := range o.streams {
				s.tellState(now)
			}
			o.mu.Unlock()
		case <-o.stop:
			return
		}
	}
}

func (s *stream) tellState(now time.Time) {
	switch {
	case !s.tells || !s.lines.Unfinished():
	case s.next.IsZero():
		s.next, s.wait = now.Add(partialLineBackoff.First/2), partialLineBackoff.First
	case !now.Before(s.next):
		_ = s.lines.Show()
		s.next, s.wait = now.Add(s.wait), partialLineBackoff.Next(s.wait)
	}
}

// again says that a worker is started again: what it wrote before does not count. A
// regular file that only this worker's bytes were written to is cut back.
func (o *output) again(rank, attempt int) {
	o.finish(rank)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.newest[rank] = attempt
	if o.wrote[rank] && !o.file.cutBack() {
		o.mixed[rank] = true
	}
	delete(o.wrote, rank)
}

// Mixed returns of how many workers standard output has attempts that do not count.
func (o *output) Mixed() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mixed)
}

// finish shows what is left of a worker's output.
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

// Close shows what is left of all output.
func (o *output) Close() {
	if o.stop != nil {
		close(o.stop)
		o.wg.Wait()
	}
	for key := range o.streams {
		o.finish(key.rank)
	}
}

// grownFile is a regular file that a program's output is appended to.
type grownFile struct {
	f     *os.File // nil: it is something else
	start int64    // its size before
	wrote int64    // since then
}

func newGrownFile(f *os.File) grownFile {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return grownFile{}
	}
	return grownFile{f: f, start: info.Size()}
}

// cutBack makes the file as it was before, if it has grown by what was written here and
// nothing else.
func (g *grownFile) cutBack() bool {
	if g.f == nil {
		return false
	}
	info, err := g.f.Stat()
	if err != nil || info.Size() != g.start+g.wrote || g.f.Truncate(g.start) != nil {
		return false
	}
	g.wrote = 0
	_, err = g.f.Seek(g.start, io.SeekStart)
	return err == nil
}
