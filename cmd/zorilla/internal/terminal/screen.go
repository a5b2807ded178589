package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// redraw is the minimum time between two updates of the live view.
const redraw = 100 * time.Millisecond

// Screen divides the terminal between permanent lines and, below them, the live view, which is redrawn in
// place. It is safe for concurrent use.
type Screen struct {
	stdout, stderr io.Writer
	live           bool // there is a live view, on stderr
	OutTTY, ErrTTY bool
	joined         bool // stdout and stderr are the same file
	colour         bool
	size           func() (width, height int)

	mu      sync.Mutex
	view    func() []string // returns the lines of the live view
	drawn   int             // number of live view lines on the screen
	midLine [2]bool         // the last permanent line lacks its newline; indexed by outputIndex
	message string          // the last line about the run, unless other output has followed it
	paused  int
	dirty   bool
	last    time.Time // time of the last draw
	closed  bool

	stop chan struct{}
	wg   sync.WaitGroup
}

// NewScreen returns a Screen that writes to stdout and stderr. If live is set, it shows a live view,
// provided that stderr is a terminal that supports one.
func NewScreen(stdout, stderr *os.File, live bool) *Screen {
	s := &Screen{
		stdout: stdout, stderr: stderr,
		OutTTY: term.IsTerminal(int(stdout.Fd())),
		ErrTTY: term.IsTerminal(int(stderr.Fd())),
		stop:   make(chan struct{}),
	}
	s.joined = sameFile(stdout, stderr)
	s.live = live && s.ErrTTY && !dumb() && prepareConsole(stderr)
	s.colour = s.live && os.Getenv("NO_COLOR") == ""
	s.size = func() (int, int) {
		w, h, err := term.GetSize(int(stderr.Fd()))
		if err != nil || w <= 0 || h <= 0 {
			return 80, 24
		}
		return w, h
	}
	return s
}

// sameFile reports whether a and b refer to the same file.
func sameFile(a, b *os.File) bool {
	x, err := a.Stat()
	if err != nil {
		return false
	}
	y, err := b.Stat()
	return err == nil && os.SameFile(x, y)
}

// Start begins to draw the live view, if there is one.
func (s *Screen) Start() {
	if !s.live {
		return
	}
	s.wg.Go(func() {
		t := time.NewTicker(redraw)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				s.mu.Lock()
				if s.dirty || time.Since(s.last) >= time.Second { // the view has a clock
					s.draw()
				}
				s.mu.Unlock()
			case <-s.stop:
				return
			}
		}
	})
}

// setView sets the function that renders the live view.
func (s *Screen) setView(view func() []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view = view
	s.dirty = true
}

// changed marks the live view as out of date.
func (s *Screen) changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty = true
}

// Printf writes a line about the run to stderr.
func (s *Screen) Printf(format string, args ...any) {
	text := "zorilla: " + Plain(fmt.Sprintf(format, args...)) + "\n"
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.midLine[s.outputIndex(s.stderr)] {
		text = "\n" + text
	}
	_, _ = s.write(s.stderr, []byte(text))
	s.message = text
}

// endsWith reports whether the last output is a line about the run that contains text.
func (s *Screen) endsWith(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(format.Flat(s.message), format.Flat(Plain(text)))
}

// Stdout returns the writer for the workers' standard output. It passes bytes through unchanged. The live
// view is not drawn while the last line is unfinished, so a progress bar works as if its program ran
// locally.
func (s *Screen) Stdout() io.Writer { return screenWriter{s, s.stdout} }

// Stderr is like [Screen.Stdout], for standard error.
func (s *Screen) Stderr() io.Writer { return screenWriter{s, s.stderr} }

type screenWriter struct {
	s *Screen
	w io.Writer
}

func (w screenWriter) Write(p []byte) (int, error) {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	return w.s.write(w.w, p)
}

// outputIndex returns the index in s.midLine for w. Outputs that go to the same file or terminal share an
// index.
func (s *Screen) outputIndex(w io.Writer) int {
	if w == s.stdout && !s.joined && !(s.OutTTY && s.ErrTTY) {
		return 0
	}
	return 1
}

func (s *Screen) write(w io.Writer, p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	toTerminal := (w == s.stdout && s.OutTTY) || (w == s.stderr && s.ErrTTY)
	if toTerminal {
		s.clear()
		s.dirty = true
	}
	s.midLine[s.outputIndex(w)] = p[len(p)-1] != '\n'
	s.message = ""
	return w.Write(p)
}

// clear removes the live view from the screen.
func (s *Screen) clear() {
	if s.drawn == 0 {
		return
	}
	// The cursor is at the end of the last line of the view.
	up := ""
	if s.drawn > 1 {
		up = fmt.Sprintf("\x1b[%dA", s.drawn-1)
	}
	_, _ = io.WriteString(s.stderr, "\r"+up+"\x1b[J")
	s.drawn = 0
}

// draw draws the live view over the previous one.
func (s *Screen) draw() {
	active := s.live && !s.closed && s.paused <= 0
	if !active || s.view == nil || s.midLine[s.outputIndex(s.stderr)] {
		return
	}

	lines := s.view()
	var b strings.Builder
	if s.drawn > 0 {
		b.WriteString("\r")
		if s.drawn > 1 {
			fmt.Fprintf(&b, "\x1b[%dA", s.drawn-1)
		}
	}

	for i, l := range lines {
		if i > 0 {
			b.WriteString("\n")
		}
		b.WriteString(l + "\x1b[K")
	}

	b.WriteString("\x1b[J")
	_, _ = io.WriteString(s.stderr, b.String())
	s.drawn = len(lines)
	s.dirty = false
	s.last = time.Now()
}

// pause hides the live view until each call has been matched by a call of resume.
func (s *Screen) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clear()
	s.paused++
}

// resume undoes one call of pause.
func (s *Screen) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused--
	s.dirty = true
}

// Close removes the live view permanently.
func (s *Screen) Close() {
	s.mu.Lock()
	s.clear()
	if !s.closed {
		s.closed = true
		close(s.stop)
	}
	s.mu.Unlock()
	s.wg.Wait()
}
