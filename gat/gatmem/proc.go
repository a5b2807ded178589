package gatmem

import (
	"context"
	"io"
	"slices"
	"sync"
)

// killed is the exit status of a process that was killed: 128 + SIGKILL.
const killed = 128 + 9

// Program is the code of a process, and returns its exit status. It must return soon after ctx ends. The
// process then counts as killed, whatever the returned status.
type Program func(ctx context.Context, p *Proc) int

// Proc is a running process.
type Proc struct {
	Args   []string // the command line, starting with the program's path
	Env    []string
	Dir    string
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer

	machine *Machine
	pid     int
	kill    context.CancelFunc
	tree    *tree
}

// tree is a process with its descendants. Guarded by Machine.mu.
type tree struct {
	live   map[*Proc]struct{}
	killed bool // no new process may start in the tree
}

func newTree() *tree { return &tree{live: make(map[*Proc]struct{})} }

func (t *tree) kill() {
	t.killed = true
	for p := range t.live {
		p.kill()
	}
}

// Machine returns the machine the process runs on.
func (p *Proc) Machine() *Machine { return p.machine }

// Spawn starts a background child process without input or output, and reports whether it started.
func (p *Proc) Spawn(args ...string) bool {
	child := &Proc{Args: args, Env: p.Env, Dir: p.Dir, Stdin: empty{}, Stdout: io.Discard, Stderr: io.Discard,
		machine: p.machine, tree: p.tree}
	return p.machine.start(child, nil)
}

// start starts p in its process tree, and calls ended, if not nil, when p exits. It returns false if the
// program does not exist, the tree was killed or the machine is closed.
func (m *Machine) start(p *Proc, ended func(code int)) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	program := m.programs[p.Args[0]]
	if program == nil || m.closed || p.tree.killed {
		return false
	}

	ctx, cancel := context.WithCancel(context.Background())
	m.lastPid++
	p.pid = m.lastPid
	p.kill = cancel
	m.procs[p.pid] = p
	p.tree.live[p] = struct{}{}

	m.wg.Go(func() {
		code := program(ctx, p)
		if ctx.Err() != nil {
			code = killed
		}
		cancel()

		m.mu.Lock()
		delete(m.procs, p.pid)
		delete(p.tree.live, p)
		m.mu.Unlock()
		if ended != nil {
			ended(code)
		}
	})
	return true
}

// getenv returns the last value of a variable.
func (p *Proc) getenv(name string) (string, bool) {
	for _, kv := range slices.Backward(p.Env) {
		if len(kv) > len(name) && kv[len(name)] == '=' && kv[:len(name)] == name {
			return kv[len(name)+1:], true
		}
	}
	return "", false
}

// empty is a reader that is always at EOF.
type empty struct{}

func (empty) Read([]byte) (int, error) { return 0, io.EOF }

// pipeSize is the capacity of a pipe in bytes. A write to a full pipe blocks.
const pipeSize = 64 << 10

// pipe is a buffered pipe, like that of an operating system. Either end can be closed.
type pipe struct {
	mu      sync.Mutex
	changed *sync.Cond
	buf     []byte
	eof     bool // the writer closed its end
	broken  bool // the reader closed its end, or the process was killed
}

func newPipe() *pipe {
	p := new(pipe)
	p.changed = sync.NewCond(&p.mu)
	return p
}

func (p *pipe) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.buf) == 0 && !p.eof && !p.broken && len(b) > 0 {
		p.changed.Wait()
	}
	if p.broken {
		return 0, io.ErrClosedPipe
	}
	if len(p.buf) == 0 && len(b) > 0 {
		return 0, io.EOF
	}
	n := copy(b, p.buf)
	p.buf = p.buf[n:]
	p.changed.Broadcast()
	return n, nil
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for n < len(b) {
		for len(p.buf) >= pipeSize && !p.eof && !p.broken {
			p.changed.Wait()
		}
		if p.eof || p.broken {
			return n, io.ErrClosedPipe
		}
		part := min(len(b)-n, pipeSize-len(p.buf))
		p.buf = append(p.buf, b[n:n+part]...)
		n += part
		p.changed.Broadcast()
	}
	return n, nil
}

// Close closes the write end. The reader gets EOF after the buffered data.
func (p *pipe) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.eof = true
	p.changed.Broadcast()
	return nil
}

// destroy closes both ends and discards the buffered data.
func (p *pipe) destroy() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = true
	p.changed.Broadcast()
}
