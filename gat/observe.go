package gat

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// Op names a kind of operation at a site.
type Op string

// The operations of a [Site].
const (
	OpLogIn     Op = "log in"
	OpRun       Op = "run"
	OpRunInside Op = "run inside"
	OpSubmit    Op = "submit"
	OpStatus    Op = "status"
	OpCancel    Op = "cancel"
	OpFindJobs  Op = "find jobs"
	OpDescribe  Op = "describe"
	OpRender    Op = "render submissions"
	OpPut       Op = "put"
	OpGet       Op = "get"
	OpRemove    Op = "remove"
	OpForward   Op = "forward"

	// OpCommand is a command that a backend ran as part of another operation, such as a query to a
	// scheduler.
	OpCommand Op = "command"
)

// Operation records one attempt of a [Site] operation over one URL. It holds no secrets: for standard
// input and files it has only the sizes.
type Operation struct {
	Site string // the site's name; "SITE/HOST" for a host that is reached through the site
	URL  string // the URL that was used, without its password

	Op Op

	// Detail is the argument list, path or address, at most [MaxDetail] bytes. For a login it is the
	// authentication method (see [Described]). A multi-line argument is shown as its first line, size and
	// SHA-256.
	Detail string

	Jobs          []JobID       // the jobs that the operation submitted or refers to
	Up, Down      int64         // payload bytes sent to and received from the site, if known
	At            time.Time     // start time
	Took          time.Duration // duration of the operation; 0 while InProgress is set
	InProgress    bool          // the operation is in progress, and is reported again when it ends
	StartReported bool          // the operation has ended, and was reported earlier with InProgress set
	Err           error
}

// MaxDetail is the longest Operation.Detail, in bytes.
const MaxDetail = 1 << 10

// Described is the ability of a [Login] to report how it was authenticated, such as "key
// ~/.ssh/id_ed25519". The text never contains a secret.
type Described interface {
	How() string
}

// How returns the authentication method of the current login, as its backend describes it. It returns ""
// before the first login, or if the backend does not implement [Described].
func (s *Site) How() string {
	s.mu.Lock()
	var l Login
	if s.via != nil {
		l = s.via.login
	}
	s.mu.Unlock()
	return how(l)
}

func how(l Login) string {
	if d, ok := l.(Described); ok {
		return d.How()
	}
	return ""
}

// An observation tracks an operation in progress. It is nil if the site has no observer, and its methods
// then do nothing.
type observation struct {
	report   func(Operation)
	op       Operation
	up, down atomic.Int64
	once     sync.Once
}

// observe starts the observation of an operation over a route.
func (s *Site) observe(r *route, op Op, detail string) *observation {
	if s.cfg.Observe == nil {
		return nil
	}
	return &observation{report: s.cfg.Observe, op: Operation{Site: s.cfg.Name, URL: r.text, Op: op, Detail: shorten(detail, MaxDetail), At: time.Now()}}
}

// reportStart reports the start of a long-running operation to the observer.
func (o *observation) reportStart() {
	if o != nil {
		begun := o.op
		begun.InProgress = true
		o.op.StartReported = true
		o.report(begun)
	}
}

// end calls finish and returns err.
func (o *observation) end(err error) error {
	o.finish(err)
	return err
}

// finish reports the operation and its error to the observer. Only the first call has an effect.
func (o *observation) finish(err error) {
	if o != nil {
		o.once.Do(func() {
			o.op.Up = o.op.Up + o.up.Load()
			o.op.Down = o.op.Down + o.down.Load()
			o.op.Took = time.Since(o.op.At)
			o.op.Err = err
			o.report(o.op)
		})
	}
}

// about records the jobs that the operation refers to.
func (o *observation) about(ids []JobID) *observation {
	if o != nil {
		o.op.Jobs = append([]JobID(nil), ids...)
	}
	return o
}

// addBytes adds to the counts of bytes sent and received.
func (o *observation) addBytes(up, down int64) {
	if o != nil {
		o.up.Add(up)
		o.down.Add(down)
	}
}

// Text formats the command for Operation.Detail: the names of its environment variables, without their
// values, followed by its arguments.
func (c Command) Text() string {
	var parts []string
	for _, kv := range c.Env {
		name, _, _ := strings.Cut(kv, "=")
		parts = append(parts, name+"=...")
	}
	for _, arg := range c.Argv {
		parts = append(parts, formatArg(arg))
	}
	if c.Dir != "" {
		parts = append(parts, "(in "+formatArg(c.Dir)+")")
	}
	if c.Input != "" {
		parts = append(parts, "<"+formatArg(c.Input))
	}
	return shorten(strings.Join(parts, " "), MaxDetail)
}

// maxArg is the longest argument that is shown whole, in bytes.
const maxArg = 160

// formatArg formats an argument for display. It abbreviates a long or multi-line argument to its
// beginning, size and digest.
func formatArg(arg string) string {
	if strings.ContainsRune(arg, '\n') || len(arg) > maxArg {
		first, _, _ := strings.Cut(strings.TrimLeft(arg, "\n"), "\n")
		return fmt.Sprintf("%s [%d bytes, sha256 %.6x]", shellquote.Word(sanitize(shorten(first, maxArg))), len(arg), sha256.Sum256([]byte(arg)))
	}
	if shown := sanitize(arg); shown != arg {
		return shellquote.Word(shown)
	}
	return shellquote.Readable(arg)
}

// sanitize replaces control characters and invalid UTF-8 with question marks.
func sanitize(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || (r >= 0x7f && r < 0xa0) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}

// shorten truncates s to at most n bytes. A truncated result ends with "...".
func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-3], "") + "..."
}

// process reports that p has started, and wraps it to count the bytes on its streams.
func (o *observation) process(p Process) Process {
	if o == nil {
		return p
	}
	o.reportStart()
	return &observedProcess{p, o,
		&countedWriter{p.Stdin(), &o.up}, &countedReader{p.Stdout(), &o.down}, &countedReader{p.Stderr(), &o.down}}
}

type observedProcess struct {
	Process
	o      *observation
	stdin  *countedWriter
	stdout *countedReader
	stderr *countedReader
}

func (p *observedProcess) Stdin() io.WriteCloser { return p.stdin }
func (p *observedProcess) Stdout() io.Reader     { return p.stdout }
func (p *observedProcess) Stderr() io.Reader     { return p.stderr }

func (p *observedProcess) Wait() (int, error) {
	code, err := p.Process.Wait()
	reported := err
	if err == nil && code != 0 {
		reported = fmt.Errorf("exit status %d", code)
	}
	p.o.finish(reported)
	return code, err
}

func (p *observedProcess) Close() error {
	err := p.Process.Close()
	p.o.finish(nil)
	return err
}

// conn reports that c is open, and wraps it to count its bytes.
func (o *observation) conn(c net.Conn) net.Conn {
	if o == nil || c == nil {
		return c
	}
	o.reportStart()
	return &observedConn{c, o}
}

type observedConn struct {
	net.Conn
	o *observation
}

func (c *observedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.o.addBytes(0, int64(n))
	return n, err
}

func (c *observedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.o.addBytes(int64(n), 0)
	return n, err
}

func (c *observedConn) Close() error {
	defer c.o.finish(nil)
	return c.Conn.Close()
}

type countedReader struct {
	io.Reader
	n *atomic.Int64
}

func (r *countedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n.Add(int64(n))
	return n, err
}

type countedWriter struct {
	io.WriteCloser
	n *atomic.Int64
}

func (w *countedWriter) Write(p []byte) (int, error) {
	n, err := w.WriteCloser.Write(p)
	w.n.Add(int64(n))
	return n, err
}

// backendObserver returns the value of Target.Observe for a route, or nil if the site has no observer.
func (s *Site) backendObserver(r *route) func(Operation) {
	if s.cfg.Observe == nil {
		return nil
	}
	return func(op Operation) {
		op.Site = s.cfg.Name
		op.URL = r.text
		op.Detail = shorten(sanitize(op.Detail), MaxDetail)
		s.cfg.Observe(op)
	}
}

// observeLogin calls open and reports the login to the observer. The duration excludes the wait for the
// [Semaphore].
func (s *Site) observeLogin(ctx context.Context, r *route, slot *loginSlot, open func() (Login, error)) (Login, error) {
	if s.cfg.Observe == nil || r.borrowed {
		return open()
	}
	o := s.observe(r, OpLogIn, "")
	login, err := open()
	if since := slot.acquired(); !since.IsZero() {
		o.op.At = since
	}
	if err == nil {
		o.op.Detail = shorten(sanitize(how(login)), MaxDetail)
	} else if context.Cause(ctx) != nil {
		err = context.Cause(ctx)
	}
	return login, o.end(err)
}

// text formats the job for Operation.Detail.
func (s JobSpec) text() string {
	text := Command{Argv: s.Argv, Env: s.Env, Dir: s.Dir}.Text()
	if s.Count > 1 {
		text = fmt.Sprintf("%d x %s", s.Count, text)
	}
	if s.Name != "" {
		text = s.Name + ": " + text
	}
	return shorten(text, MaxDetail)
}

// size returns the total number of bytes in the job's Stdin and Files.
func (s JobSpec) size() int64 {
	n := int64(len(s.Stdin))
	for _, f := range s.Files {
		n += int64(len(f.Data))
	}
	return n
}
