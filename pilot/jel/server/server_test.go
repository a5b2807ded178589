package server_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
	"github.com/zorilla-grid/zorilla/pilot/jel"
	"github.com/zorilla-grid/zorilla/pilot/jel/server"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// job is a pilot's server whose replica is connected directly to a sequencer.
type job struct {
	t       *testing.T
	server  *server.Server
	workers map[string]worker
}

func (*job) Acting() bool                            { return true }
func (*job) Granted(wire.NodeID) bool                { return true }
func (*job) Pilots() int                             { return 1 }
func (*job) Locate(wire.Attempt) (wire.NodeID, bool) { return wire.NodeID{1}, false }

func newJob(t *testing.T) *job {
	j := &job{t: t, workers: make(map[string]worker)}
	sequencer := membership.NewSequencer(0, wire.JobID{}, 3, j)
	replica := membership.NewReplica(wire.JobID{}, 1, wire.NodeID{})
	var mu sync.Mutex
	var now mono.Instant
	var up func(*wire.MembershipRequests)
	down := func(m *wire.MembershipEvents) {
		wire.Encode(m) // panics if the message exceeds a limit
		news, reply := replica.Receive(now, m)
		j.server.Deliver(news)
		if reply != nil {
			up(reply)
		}
	}
	up = func(m *wire.MembershipRequests) {
		wire.Encode(m)
		if reply := sequencer.Receive(now, wire.NodeID{1}, "das", m); reply != nil {
			down(reply)
		}
		now = now.Add(time.Millisecond)
		for _, s := range sequencer.Tick(now) {
			down(s.Msg)
		}
	}
	j.server = server.New(func(_ wire.JobID, q membership.Request) {
		mu.Lock()
		defer mu.Unlock()
		up(replica.Ask(now, q))
	})
	return j
}

type worker struct {
	*server.Worker
	url, tokenFile string
}

// worker returns the worker named RANK.ATTEMPT, and adds it on first use.
func (j *job) worker(name string) worker {
	if _, ok := j.workers[name]; !ok {
		j.workers[name] = j.add(wire.Key{Rank: uint32(name[0] - '0'), Attempt: uint32(name[2] - '0')})
	}
	return j.workers[name]
}

func (j *job) add(key wire.Key) worker {
	tokenFile := filepath.Join(j.t.TempDir(), "token")
	w, err := j.server.Add(key, fmt.Sprint("host", key.Rank), tokenFile)
	check(j.t, err)
	j.t.Cleanup(func() { w.Close(wire.Exit{}) })
	url, err := w.Listen(net.Listen)
	check(j.t, err)
	return worker{w, url, tokenFile}
}

func (w worker) client(t *testing.T) *jel.Pool {
	p, err := jel.OpenAt(w.url, w.tokenFile)
	check(t, err)
	return p
}

func (w worker) join(t *testing.T) *jel.Pool {
	p := w.client(t)
	_, err := p.Join(t.Context(), "")
	check(t, err)
	return p
}

// send writes a raw request, in which TOKEN stands for the worker's Authorization header. It returns the
// status code and the rest of the response.
func (w worker) send(t *testing.T, text string) (string, io.Reader) {
	token, err := os.ReadFile(w.tokenFile)
	check(t, err)
	c, err := w.Dial(t.Context())
	check(t, err)
	t.Cleanup(func() { c.Close() })
	go fmt.Fprint(c, strings.ReplaceAll(text, "TOKEN", "authorization: bearer "+string(token)+"\r\n"))
	in := bufio.NewReader(c)
	line, err := in.ReadString('\n')
	check(t, err)
	return strings.Fields(line)[1], in
}

const getEvents = "GET /events HTTP/1.1\r\nTOKEN\r\n"

func post(path, body string) string {
	return fmt.Sprintf("POST /%s HTTP/1.1\r\nTOKENContent-Length: %d\r\n\r\n%s", path, len(body), body)
}

func TestGarbage(t *testing.T) {
	w := newJob(t).worker("0.1")
	w.join(t)
	for _, c := range [][2]string{
		{"400", "\x16\x03\x01\x00\xff\n"},
		{"400", strings.Repeat("A", 1<<20)},
		{"400", "GET % HTTP/1.1\r\n\r\n"},
		{"400", "GET /events HTTP/1.1\r\n" + strings.Repeat("A: b\r\n", 1<<16)},
		{"400", "GET /events?after=-1 HTTP/1.1\r\nTOKEN\r\n"},
		{"401", "GET /events HTTP/1.1\r\n\r\n"},
		{"404", "GET /leave HTTP/1.1\r\nTOKEN\r\n"},
		{"400", "POST /join HTTP/1.1\r\nTOKENContent-Length: -1\r\n\r\n"},
		{"413", "POST /join HTTP/1.1\r\nTOKENTransfer-Encoding: chunked\r\n\r\nfffff\r\n" + strings.Repeat(" ", 1<<20)},
		{"200", "POST /elect HTTP/1.1\r\nTOKENTransfer-Encoding: chunked\r\n\r\nc\r\n{\"name\":\"a\"}\r\n0\r\n\r\n"},
		{"400", post("elect", `{"name":`)},
		{"400", post("elect", strings.Repeat("[", 16000))},
		{"400", post("elect", `{"name":"`+strings.Repeat("\xff", 100)+`"}`)}, // each byte decodes to a replacement character of three bytes
		{"400", post("signal", `{"name":"a","data":"`+strings.Repeat("x", 1025)+`"}`)},
		{"400", post("signal", `{"name":"a","to":[`+strings.Repeat(`"0.1",`, 64)+`"0.1"]}`)},
		{"400", post("leave", `{"member":"1.1"}`)},
		{"400", post("join", `{"host":"elsewhere"}`)},
		{"400", post("maybe-dead", ``)},
		{"200", post("leave", ``)},
	} {
		if got, _ := w.send(t, c[1]); got != c[0] {
			t.Errorf("%.120q: status %s, want %s", c[1], got, c[0])
		}
	}
}

func TestTokens(t *testing.T) {
	j := newJob(t)
	w := j.worker("0.1")
	for whose, other := range map[string]worker{"worker": j.worker("1.1"), "job": j.add(wire.Key{Job: wire.JobID{1}, Attempt: 1})} {
		_, err := worker{url: w.url, tokenFile: other.tokenFile}.client(t).Join(t.Context(), "")
		if r, ok := errors.AsType[*jel.Refusal](err); !ok || r.Status != 401 {
			t.Errorf("with the token of another %s: %v, want 401", whose, err)
		}
	}
	info, err := os.Stat(w.tokenFile)
	if check(t, err); info.Mode() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("the token file has mode %v, want 0600", info.Mode())
	}
	w.Close(wire.Exit{})
	if _, err := os.Stat(w.tokenFile); err == nil {
		t.Error("the token file still exists after Close")
	}
}

func TestMemberThatDoesNotRead(t *testing.T) {
	const signals = 100
	j := newJob(t)
	deaf := j.worker("0.1")
	other := j.worker("1.1").join(t)
	_, joined := deaf.send(t, "POST /join HTTP/1.1\r\nTOKEN\r\n")
	io.Copy(io.Discard, joined)          // the request counts as open until its response is read
	_, unread := deaf.send(t, getEvents) // the pipe has no buffer, so the server's write blocks
	for range 63 {
		deaf.send(t, getEvents)
	}
	if status, _ := deaf.send(t, getEvents); status != "429" {
		t.Errorf("the 65th open request has status %s, want 429", status)
	}
	for range signals {
		_, err := other.Signal(t.Context(), "a", strings.Repeat("x", 1000))
		check(t, err)
	}
	_, err := other.Terminate(t.Context(), "")
	check(t, err)
	late, err := io.ReadAll(unread)
	if n := strings.Count(string(late), `"signal"`); n != signals {
		t.Errorf("the late reader gets %d of %d signals (%v)", n, signals, err)
	}
}

func TestWorkerOutlivesItsJob(t *testing.T) {
	j := newJob(t)
	old := j.worker("0.1").client(t)
	j.server.Drop(wire.JobID{})
	j.worker("1.1").join(t)
	if e, err := old.Join(t.Context(), ""); err == nil {
		t.Errorf("a worker of a dropped job could join: %+v", e)
	}
}

func TestSilentConnections(t *testing.T) {
	w := newJob(t).worker("0.1")
	var held []net.Conn
	for range 10_000 {
		c, err := w.Dial(t.Context())
		check(t, err)
		held = append(held, c)
	}
	w.join(t)
	if _, err := held[len(held)-200].Write([]byte("G")); err == nil {
		t.Error("more than 200 silent connections are still open")
	}
}

// FuzzRequest sends any bytes, and any body for an endpoint, as a member of a pool.
func FuzzRequest(f *testing.F) {
	f.Add(getEvents, "signal", `{"name":"a","data":"b","to":["0.1"]}`)
	f.Add("POST /join HTTP/1.1\r\nTOKENExpect: 100-continue\r\nContent-Length: 15\r\n\r\n{\"closed\":true}", "maybe-dead", `{"member":"0.1"}`)
	f.Add("POST /leave HTTP/1.1\r\nTOKENTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n", "elect", `{"name":"a"}`)
	f.Fuzz(func(t *testing.T, raw, path, body string) {
		synctest.Test(t, func(t *testing.T) {
			tokenFile := filepath.Join(t.TempDir(), "token")
			added, err := newJob(t).server.Add(wire.Key{Attempt: 1}, "host", tokenFile)
			check(t, err)
			defer added.Close(wire.Exit{})
			token, err := os.ReadFile(tokenFile)
			check(t, err)

			for _, text := range []string{post("join", ""), post(path, body), raw} {
				c, err := added.Dial(t.Context())
				check(t, err)
				go fmt.Fprint(c, strings.ReplaceAll(text, "TOKEN", "Authorization: Bearer "+string(token)+"\r\n"))
				check(t, c.SetReadDeadline(time.Now().Add(time.Hour)))
				if answer, _ := io.ReadAll(c); len(answer) > 0 && !strings.HasPrefix(string(answer), "HTTP/1.1 ") {
					t.Errorf("%q: the answer is %q", text, answer)
				}
				c.Close()
			}
		})
	})
}
