package spool

import (
	"bytes"
	"io"
	"unicode/utf8"
)

// MaxLine is the length in bytes of the longest line that [Lines] displays without a break.
const MaxLine = 64 << 10

// LineBroken is appended to a displayed line that [Lines] broke after [MaxLine] bytes, to show that the
// worker's line continues.
const LineBroken = " [line continues]"

// LinesOptions are the options of [NewLines].
type LinesOptions struct {
	Prefix    string // text written before each line, such as "[3] "
	Terminate bool   // end the last line with a newline even when the worker did not

	// States shows only the last state of a line that is redrawn with carriage returns, such as a progress
	// bar. It is meant for output that a person is watching.
	States bool
}

// Lines prepares one output for a display that is shared with other outputs. Each write to the underlying
// writer contains one or more whole lines. A line longer than [MaxLine] is broken at a character boundary
// and marked with [LineBroken], so memory use is bounded. Lines is not safe for concurrent use.
//
// A single output without a prefix does not need Lines. Write its bytes directly instead.
type Lines struct {
	w     io.Writer
	o     LinesOptions
	part  []byte // the incomplete current line, at most MaxLine bytes
	shown int    // number of bytes of the incomplete current line that [Lines.Show] has already written
	out   []byte
	err   error
}

// NewLines returns a Lines that writes to w.
func NewLines(w io.Writer, o LinesOptions) *Lines { return &Lines{w: w, o: o} }

// Write implements [io.Writer]. Once the underlying writer has failed, every call returns that error.
func (l *Lines) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 && l.err == nil {
		if l.o.States {
			p = l.redrawn(p)
		}
		p = l.consumeLine(p)
	}
	l.flush()
	if l.err != nil {
		return 0, l.err
	}
	return n, nil
}

// redrawn discards the text of the current line that carriage returns in p overwrite, and returns the rest
// of p.
func (l *Lines) redrawn(p []byte) []byte {
	text := p
	if nl := bytes.IndexByte(p, '\n'); nl >= 0 {
		text = p[:nl]
	}
	// A trailing carriage return overwrites nothing, and may be part of the line ending.
	text = bytes.TrimRight(text, "\r")
	cr := bytes.LastIndexByte(text, '\r')
	if cr >= 0 || (len(text) > 0 && bytes.HasSuffix(l.part, []byte("\r"))) {
		l.part = l.part[:0]
		l.shown = 0
	}
	return p[cr+1:]
}

// Unfinished reports whether the incomplete current line has visible text that has not been shown yet.
func (l *Lines) Unfinished() bool { return len(l.visible()) > l.shown }

// visible returns the visible text of the incomplete current line.
func (l *Lines) visible() []byte { return bytes.TrimRight(l.part, " \t\r") }

// Show writes the incomplete current line as a line of its own. The whole line is written again when it
// ends.
func (l *Lines) Show() error {
	if l.Unfinished() && l.err == nil {
		text := l.visible()
		l.shown = len(text)
		l.out = append(append(append(l.out, l.o.Prefix...), text...), '\n')
		l.flush()
	}
	return l.err
}

// consumeLine consumes p up to the end of one displayed line, and returns the rest.
func (l *Lines) consumeLine(p []byte) []byte {
	nl := bytes.IndexByte(p[:min(len(p), MaxLine+1-len(l.part))], '\n')
	if nl >= 0 {
		l.line(p[:nl], "\n")
		return p[nl+1:]
	}
	n := min(len(p), MaxLine-len(l.part))
	if n == len(p) { // p does not complete the line
		l.part = append(l.part, p...)
		return nil
	}
	l.part = append(l.part, p[:n]...)
	keep := cut(l.part)
	rest := append([]byte(nil), l.part[keep:]...) // the beginning of a split UTF-8 character: at most three bytes
	l.part = l.part[:keep]
	l.line(nil, LineBroken+"\n")
	l.part = append(l.part, rest...)
	return p[n:]
}

// cut returns where to break a line so that no character is split.
func cut(b []byte) int {
	for i := len(b) - 1; i >= max(len(b)-utf8.UTFMax+1, 1); i-- {
		if utf8.RuneStart(b[i]) {
			if !utf8.FullRune(b[i:]) {
				return i
			}
			break
		}
	}
	return len(b)
}

// line appends one line to the output buffer: the prefix, the buffered incomplete line, and then the
// arguments more and end.
func (l *Lines) line(more []byte, end string) {
	l.out = append(l.out, l.o.Prefix...)
	l.out = append(l.out, l.part...)
	l.out = append(l.out, more...)
	l.out = append(l.out, end...)
	l.part = l.part[:0]
	l.shown = 0
	if len(l.out) >= MaxLine {
		l.flush()
	}
}

func (l *Lines) flush() {
	if len(l.out) > 0 && l.err == nil {
		_, l.err = l.w.Write(l.out)
	}
	l.out = l.out[:0]
}

// Close writes an incomplete last line. With States, it omits a line that Show has already written. Close
// does not close the underlying writer, and the Lines may be used again afterwards.
func (l *Lines) Close() error {
	if l.o.States && !l.Unfinished() {
		l.part = l.part[:0]
		l.shown = 0
	}
	if len(l.part) > 0 {
		end := ""
		if l.o.Terminate {
			end = "\n"
		}
		l.line(nil, end)
		l.flush()
	}
	return l.err
}

var _ io.WriteCloser = (*Lines)(nil)
