// Package jel is the Go client of a job's pool, which tells the workers of "zorilla run -n N" who
// is there (JEL: join, elect, leave).
//
// The one rule to know: all members see the same events in the same order. Each request returns
// the event that it has caused.
//
// The package needs the standard library only. examples/pool has the protocol, and clients in
// Python and Java.
package jel

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"os"
	"strconv"
)

// Kind says what has happened.
type Kind string

// The kinds of events.
const (
	Joined     Kind = "joined"
	Left       Kind = "left"       // by [Pool.Leave], or its program ended with status 0
	Died       Kind = "died"       // final: a worker that replaces it is another member
	MaybeDead  Kind = "maybe-dead" // Alive, Left or Died follows
	Alive      Kind = "alive"
	Elected    Kind = "elected"
	Signal     Kind = "signal"
	Closed     Kind = "closed"     // all workers of a closed world have joined
	Terminated Kind = "terminated" // the last event
)

// Event is something that has happened in the pool.
type Event struct {
	Seq    int    `json:"seq"` // from 1 on; signals for other members leave gaps
	Kind   Kind   `json:"event"`
	Member string `json:"member"` // RANK.ATTEMPT
	Site   string `json:"site"`   // of a member that has joined
	Host   string `json:"host"`   // by which that member is reached
	Name   string `json:"name"`   // of an election or a signal
	Data   string `json:"data"`   // what the member has attached
}

// Errors to branch on.
var (
	ErrNoPool     = errors.New("there is no pool: start this program with zorilla run -n 2, or more")
	ErrTerminated = errors.New("the pool has terminated")
)

// A Refusal says why the pool has refused a request.
type Refusal struct {
	Status int    `json:"-"` // of HTTP
	Reason string `json:"error"`
}

func (r *Refusal) Error() string { return r.Reason }

// Is matches [ErrTerminated].
func (r *Refusal) Is(err error) bool { return err == ErrTerminated && r.Status == http.StatusGone }

// A Pool is one worker's access to its pool. Its methods may be called from any goroutine. They wait
// while the node that manages the job cannot be reached.
type Pool struct {
	url, token string
	transport  http.Transport // without a proxy
}

// Open returns the pool of this worker, or [ErrNoPool].
func Open() (*Pool, error) {
	url := os.Getenv("ZORILLA_POOL")
	if url == "" {
		return nil, ErrNoPool
	}
	return OpenAt(url, os.Getenv("ZORILLA_POOL_TOKEN_FILE"))
}

// OpenAt is [Open] with the values of a worker's ZORILLA_POOL and ZORILLA_POOL_TOKEN_FILE.
func OpenAt(url, tokenFile string) (*Pool, error) {
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return nil, fmt.Errorf("pool: %w", err)
	}
	return &Pool{url: url, token: string(token)}, nil
}

// Join makes this worker a member. Data is for the others, such as a port. A second call returns
// the event of the first.
func (p *Pool) Join(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "join", request{Data: data})
}

// JoinClosed is [Pool.Join] for a closed world: when all workers of the job are members, [Closed]
// comes and nobody joins any more. All members must join in the same way.
func (p *Pool) JoinClosed(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "join", request{Data: data, Closed: true})
}

// Leave ends the membership for good.
func (p *Pool) Leave(ctx context.Context) (Event, error) { return p.call(ctx, "leave", request{}) }

// Elect makes this member a candidate, and returns the event that names the winner. When the winner
// leaves or dies, another candidate is [Elected].
func (p *Pool) Elect(ctx context.Context, name string) (Event, error) {
	return p.call(ctx, "elect", request{Name: name})
}

// Signal sends a signal to some members, or without any to all.
func (p *Pool) Signal(ctx context.Context, name, data string, to ...string) (Event, error) {
	return p.call(ctx, "signal", request{Name: name, Data: data, To: to})
}

// MaybeDead has the pool check a member that does not answer.
func (p *Pool) MaybeDead(ctx context.Context, member string) (Event, error) {
	return p.call(ctx, "maybe-dead", request{Member: member})
}

// Terminate tells all members that the work is done. It ends no process. The first call counts.
func (p *Pool) Terminate(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "terminate", request{Data: data})
}

// Events yields the events whose numbers are greater than after, until this member has left or the
// pool has terminated. An error ends it; a new call with the last number goes on without a gap.
func (p *Pool) Events(ctx context.Context, after int) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if err := p.events(ctx, after, yield); err != nil {
			yield(Event{}, fmt.Errorf("pool: events: %w", err))
		}
	}
}

func (p *Pool) events(ctx context.Context, after int, yield func(Event, error) bool) error {
	body, err := p.send(ctx, http.MethodGet, "events?after="+strconv.Itoa(after), nil)
	if err != nil {
		return err
	}
	defer body.Close()
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		var e Event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil || !yield(e, nil) {
			return err
		}
	}
	return lines.Err()
}

type request struct {
	Name   string   `json:"name,omitempty"`
	Data   string   `json:"data,omitempty"`
	Member string   `json:"member,omitempty"`
	To     []string `json:"to,omitempty"`
	Closed bool     `json:"closed,omitempty"`
}

func (p *Pool) call(ctx context.Context, path string, r request) (e Event, err error) {
	text, err := json.Marshal(r)
	if err != nil {
		return e, err
	}
	body, err := p.send(ctx, http.MethodPost, path, text)
	if err == nil {
		defer body.Close()
		err = json.NewDecoder(body).Decode(&e)
	}
	if err != nil {
		return e, fmt.Errorf("pool: %s: %w", path, err)
	}
	return e, nil
}

func (p *Pool) send(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, p.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	resp, err := p.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	r := &Refusal{Status: resp.StatusCode}
	if json.NewDecoder(resp.Body).Decode(r) != nil {
		r.Reason = resp.Status
	}
	return nil, r
}
