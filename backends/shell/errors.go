package shell

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
)

// A fault is an error that has a class and a hint but no operation yet.
type fault struct {
	class gat.Class
	hint  string
	err   error
}

func (f *fault) Error() string { return f.err.Error() }
func (f *fault) Unwrap() error { return f.err }

// Problem gives err a class and a hint, which may be empty, for [Classified].
func Problem(class gat.Class, hint string, err error) error {
	return &fault{class, hint, err}
}

// Classified converts err to the [gat.Error] of an operation, with the class and hint of the [Problem] in
// it. Without a Problem, the class is Transient for a timeout, a cancellation or a broken connection, and
// Permanent otherwise.
func Classified(op gat.Op, url string, err error) error {
	e := &gat.Error{Class: gat.Permanent, Op: op, URL: url, Err: err}
	if f, ok := errors.AsType[*fault](err); ok {
		e.Class = f.class
		e.Hint = f.hint
	} else if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || Broken(err) {
		e.Class = gat.Transient
	}
	return e
}

// Broken reports whether err indicates a lost connection.
func Broken(err error) bool {
	causes := []error{io.EOF, net.ErrClosed, io.ErrClosedPipe, io.ErrUnexpectedEOF}
	return errno.Is(err, syscall.ECONNRESET, syscall.EPIPE) ||
		slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// Printable makes untrusted text safe to display. It replaces control characters and truncates the text to
// one line of about 200 bytes.
func Printable(s string) string { return PrintableUpTo(s, 200) }

// PrintableUpTo is like [Printable], but truncates the text to about limit bytes.
func PrintableUpTo(s string, limit int) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, s)
	if len(s) > limit {
		s = strings.ToValidUTF8(s[:limit], "") + "..."
	}
	return s
}
