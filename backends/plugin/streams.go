package plugin

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
)

// chunkSize is the maximum number of content bytes in one request.
const chunkSize = 256 << 10

// A stream is a running command or an open file in the plugin program. Its context is cancelled when it is
// closed.
type stream struct {
	l     *login
	op    gat.Op
	id    int64
	ctx   context.Context
	close func()
}

// stream asks the program to begin a stream.
func (l *login) stream(ctx context.Context, op gat.Op, q request) (*stream, error) {
	c, err := l.begin(ctx, op)
	if err != nil {
		return nil, err
	}
	c.opensStream = true
	if _, err := l.exchange(ctx, c, q, l.timeout); err != nil {
		return nil, err
	}
	s := &stream{l: l, op: op, id: c.id}
	var end context.CancelFunc
	s.ctx, end = context.WithCancel(context.WithoutCancel(ctx))
	s.close = sync.OnceFunc(func() {
		end()
		l.drop(c.id)
	})
	context.AfterFunc(ctx, s.close)
	return s, nil
}

// drop asks the program to close a stream. The program kills a running command and removes an incompletely
// written file.
func (l *login) drop(id int64) {
	const op = "close"
	_, _ = l.call(context.Background(), op, request{Do: op, Of: id}, l.timeout)
}

// read returns the next piece, empty at the end.
func (s *stream) read(of string) ([]byte, error) {
	a, err := s.l.call(s.ctx, s.op, request{Do: "read", Of: s.id, Stream: of}, 0)
	return a.Data, err
}

// write sends the next piece. An empty piece marks the end.
func (s *stream) write(b []byte) error {
	_, err := s.l.call(s.ctx, s.op, request{Do: "write", Of: s.id, Data: b}, 0)
	return err
}

// runner implements [gat.Runner] for a login.
type runner struct{ l *login }

// Run starts a command.
func (r runner) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	const op = "run"
	if err := c.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: op, Err: err}
	}
	s, err := r.l.stream(ctx, op, request{Do: op, Argv: texts(c.Argv), Env: texts(c.Env), Dir: text(c.Dir)})
	if err != nil {
		return nil, err
	}
	return &process{s, &output{s: s, of: "stdout"}, &output{s: s, of: "stderr"}, sync.OnceValues(s.wait)}, nil
}

// process is a command that runs.
type process struct {
	s              *stream
	stdout, stderr *output
	wait           func() (int, error)
}

func (p *process) Stdin() io.WriteCloser { return input{p.s} }
func (p *process) Stdout() io.Reader     { return p.stdout }
func (p *process) Stderr() io.Reader     { return p.stderr }
func (p *process) Wait() (int, error)    { return p.wait() }

func (p *process) Close() error {
	p.s.close()
	return nil
}

// wait returns the command's exit status. It returns an error without waiting if the stream was closed.
func (s *stream) wait() (int, error) {
	a, err := s.l.call(s.ctx, s.op, request{Do: "wait", Of: s.id}, 0)
	if err == nil && a.Exit == nil {
		err = &gat.Error{Class: gat.Permanent, Op: s.op, Err: fmt.Errorf("%s reported no exit status", s.l.name)}
	}
	if err != nil {
		return -1, err
	}
	return *a.Exit, nil
}

type input struct{ s *stream }

func (in input) Write(b []byte) (int, error) {
	n := 0
	for n < len(b) {
		part := b[n:min(len(b), n+chunkSize)]
		if err := in.s.write(part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (in input) Close() error { return in.s.write(nil) }

// output reads a command's standard output or standard error, or a file.
type output struct {
	s  *stream
	of string

	mu   sync.Mutex // one read at a time, so that pieces keep their order
	rest []byte
	err  error
}

func (o *output) Read(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) == 0 && o.err == nil && len(b) > 0 {
		o.rest, o.err = o.s.read(o.of)
		if o.err == nil && len(o.rest) == 0 {
			o.err = io.EOF
		}
	}
	n := copy(b, o.rest)
	o.rest = o.rest[n:]
	if n > 0 || len(b) == 0 {
		return n, nil
	}
	return 0, o.err
}

// files implements [gat.Files] for a login.
type files struct{ l *login }

// Put writes a file.
func (f files) Put(ctx context.Context, path string, mode fs.FileMode, r io.Reader) error {
	const op = "put"
	if err := absolute(op, path); err != nil {
		return err
	}
	s, err := f.l.stream(ctx, op, request{Do: op, Path: text(path), Mode: mode.Perm()})
	if err != nil {
		return err
	}
	defer s.close()
	if _, err := io.CopyBuffer(input{s}, r, make([]byte, chunkSize)); err != nil {
		return err
	}
	return s.write(nil)
}

// Get copies a file.
func (f files) Get(ctx context.Context, path string, w io.Writer, limit int64) error {
	const op = "get"
	if err := absolute(op, path); err != nil {
		return err
	}
	s, err := f.l.stream(ctx, op, request{Do: op, Path: text(path)})
	if err != nil {
		return err
	}
	defer s.close()
	var from io.Reader = &output{s: s}
	if limit >= 0 {
		from = io.LimitReader(from, limit)
	}
	_, err = io.Copy(w, from)
	return err
}

// Remove removes files.
func (f files) Remove(ctx context.Context, paths ...string) error {
	const op = "remove"
	for _, path := range paths {
		if err := absolute(op, path); err != nil {
			return err
		}
	}
	_, err := f.l.call(ctx, op, request{Do: op, Paths: texts(paths)}, f.l.timeout)
	return err
}

func absolute(op gat.Op, path string) error {
	if strings.HasPrefix(path, "/") || filepath.IsAbs(path) {
		return nil
	}
	return &gat.Error{Class: gat.Invalid, Op: op, Err: fmt.Errorf("path %q is not absolute", path)}
}

var (
	_ gat.Runner = runner{}
	_ gat.Files  = files{}
)
