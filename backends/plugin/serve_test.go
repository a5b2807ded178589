package plugin_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
)

// server is a plugin with all optional abilities. It forwards requests to the local backend.
type server struct {
	gat.Login
	ctx context.Context

	mu      sync.Mutex
	out     *json.Encoder
	streams map[int64]*served
}

// served is a running command or an open file.
type served struct {
	in   io.WriteCloser
	outs map[string]io.Reader
	wait func() (int, error)
	end  func()
}

func serve() {
	u := &url.URL{Scheme: "local"}
	l, err := local.Backend{}.Open(context.Background(), gat.Target{URL: u})
	if err != nil {
		panic(err)
	}
	s := &server{Login: l, ctx: context.Background(), out: json.NewEncoder(os.Stdout), streams: make(map[int64]*served)}
	os.Stdout.WriteString(`{"version": 1, "can": ["run", "files", "what comes later"]}` + "\n")
	for in := bufio.NewReader(os.Stdin); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			l.Close()
			return
		}
		var q plugin.Request
		if err := json.Unmarshal(line, &q); err != nil {
			panic(err)
		}
		go func() {
			a, err := s.do(q)
			if e, ok := errors.AsType[*gat.Error](err); ok {
				a.Error = &plugin.Fault{Class: e.Class.String(), Text: e.Err.Error(), Hint: e.Hint}
			} else if err != nil {
				a.Error = &plugin.Fault{Text: err.Error()}
			}
			a.ID = q.ID
			s.mu.Lock()
			defer s.mu.Unlock()
			s.out.Encode(a)
		}()
	}
}

func (s *server) do(q plugin.Request) (a plugin.Answer, err error) {
	switch q.Do {
	case "open":
	case "submit":
		a.IDs, err = s.Submit(s.ctx, gat.JobSpec{Name: q.Name, Argv: texts(q.Argv), Env: texts(q.Env), Dir: string(q.Dir), Count: q.Count,
			Stdin: q.Stdin, Stderr: string(q.Output)})
	case "status":
		var all []gat.JobStatus
		all, err = s.Status(s.ctx, q.Jobs...)
		for _, st := range all {
			a.Jobs = append(a.Jobs, plugin.JobState{State: st.State.String(), Exit: &st.Exit, Reason: st.Reason})
		}
	case "cancel":
		err = s.Cancel(s.ctx, q.Jobs...)
	case "run":
		var p gat.Process
		p, err = s.Login.(gat.Runner).Run(s.ctx, gat.Command{Argv: texts(q.Argv), Env: texts(q.Env), Dir: string(q.Dir)})
		if err == nil {
			s.keep(q.ID, &served{p.Stdin(), map[string]io.Reader{"stdout": p.Stdout(), "stderr": p.Stderr()}, p.Wait, func() { p.Close() }})
		}
	case "get":
		r, w := io.Pipe()
		first := make([]byte, 1)
		go func() { w.CloseWithError(s.Login.(gat.Files).Get(s.ctx, string(q.Path), w, -1)) }()
		var n int
		if n, err = r.Read(first); err == io.EOF {
			err = nil
		}
		if err == nil {
			rest := io.MultiReader(&once{first[:n]}, r)
			s.keep(q.ID, &served{outs: map[string]io.Reader{"": rest}, end: func() { r.Close() }})
		}
	case "put":
		r, w := io.Pipe()
		put := make(chan error, 1)
		go func() {
			err := s.Login.(gat.Files).Put(s.ctx, string(q.Path), q.Mode, r)
			r.CloseWithError(err)
			put <- err
		}()
		s.keep(q.ID, &served{in: closer{w, func() error { w.Close(); return <-put }}, end: func() { w.CloseWithError(errors.New("the stream was closed")) }})
	case "remove":
		err = s.Login.(gat.Files).Remove(s.ctx, texts(q.Paths)...)
	case "read":
		a.Data = make([]byte, 1<<18)
		var n int
		n, err = s.stream(q.Of).outs[q.Stream].Read(a.Data)
		if a.Data = a.Data[:n]; err == io.EOF {
			err = nil
		}
	case "write":
		if in := s.stream(q.Of).in; len(q.Data) > 0 {
			_, err = in.Write(q.Data)
		} else {
			err = in.Close()
		}
	case "wait":
		var status int
		status, err = s.stream(q.Of).wait()
		a.Exit = &status
	case "close":
		s.stream(q.Of).end()
	default:
		err = errors.New("unknown request")
	}
	return a, err
}

func (s *server) keep(id int64, v *served) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[id] = v
}

func (s *server) stream(id int64) *served {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams[id]
}

// once is a reader of a byte slice. It returns 0 bytes only at EOF.
type once struct{ b []byte }

func (o *once) Read(b []byte) (int, error) {
	if len(o.b) == 0 {
		return 0, io.EOF
	}
	n := copy(b, o.b)
	o.b = o.b[n:]
	return n, nil
}

type closer struct {
	io.Writer
	close func() error
}

func (c closer) Close() error { return c.close() }

func texts[T ~string](list []T) []string {
	var all []string
	for _, t := range list {
		all = append(all, string(t))
	}
	return all
}
