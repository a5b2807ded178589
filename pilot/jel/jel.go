// Package jel is the Go client of a job's pool, the membership service through which the workers of
// "zorilla run -n N" learn of each other (JEL: join, elect, leave).
//
// All members see the same events in the same order. Each request returns the event that it caused.
//
// The package depends only on the standard library. The directory examples/pool describes the protocol,
// and has clients in Python and Java.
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

// Kind is the type of an [Event].
type Kind string

// The kinds of events.
const (
	Joined     Kind = "joined"
	Left       Kind = "left"       // the member called [Pool.Leave], or its program exited with status 0
	Died       Kind = "died"       // the member is permanently dead; a worker that replaces it is a new member
	MaybeDead  Kind = "maybe-dead" // the member is suspected to be dead; followed by Alive, Left or Died
	Alive      Kind = "alive"
	Elected    Kind = "elected"
	Signal     Kind = "signal"
	Closed     Kind = "closed"     // all workers have joined with [Pool.JoinClosed], and no more members are accepted
	Terminated Kind = "terminated" // a member called [Pool.Terminate]; always the last event
)

// Event is an entry in the pool's ordered history.
type Event struct {
	Seq    int    `json:"seq"` // event number, from 1; signals for other members leave gaps
	Kind   Kind   `json:"event"`
	Member string `json:"member"` // the member that the event is about, as RANK.ATTEMPT
	Site   string `json:"site"`   // site of a member that has joined
	Host   string `json:"host"`   // name or address at which that member can be reached
	Name   string `json:"name"`   // name of an election or a signal
	Data   string `json:"data"`   // data that the member has attached
}

// Errors that callers can test for with [errors.Is].
var (
	ErrNoPool     = errors.New("this process has no pool: ZORILLA_POOL is not set\nhint: start the program with zorilla run -n N, where N is at least 2")
	ErrTerminated = errors.New("the pool has terminated")
)

// A Refusal is the error for a request that the pool has refused.
type Refusal struct {
	Status int    `json:"-"` // HTTP status code
	Reason string `json:"error"`
}

func (r *Refusal) Error() string { return r.Reason }

// Is reports whether err is [ErrTerminated] and the request was refused because the pool has terminated.
func (r *Refusal) Is(err error) bool { return err == ErrTerminated && r.Status == http.StatusGone }

// A Pool is one worker's connection to its pool, the membership service of its job. It is safe for
// concurrent use. Its methods block while the job's primary is unreachable.
type Pool struct {
	url, token string
	transport  http.Transport // uses no proxy
}

// Open returns the pool of this worker, or [ErrNoPool].
func Open() (*Pool, error) {
	url := os.Getenv("ZORILLA_POOL")
	if url == "" {
		return nil, ErrNoPool
	}
	return OpenAt(url, os.Getenv("ZORILLA_POOL_TOKEN_FILE"))
}

// OpenAt is like [Open], but takes the values of a worker's ZORILLA_POOL and ZORILLA_POOL_TOKEN_FILE as
// arguments.
func OpenAt(url, tokenFile string) (*Pool, error) {
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return nil, fmt.Errorf("read pool token: %w", err)
	}
	return &Pool{url: url, token: string(token)}, nil
}

// Join makes this worker a member. data, such as a port number, is passed to the other members. A second
// call returns the event of the first.
func (p *Pool) Join(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "join", request{Data: data})
}

// JoinClosed is like [Pool.Join], but for a fixed set of members (a closed world): once all workers of the
// job are members, the pool emits [Closed] and accepts no further members. Either all members or none must
// use JoinClosed.
func (p *Pool) JoinClosed(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "join", request{Data: data, Closed: true})
}

// Leave ends the membership permanently.
func (p *Pool) Leave(ctx context.Context) (Event, error) { return p.call(ctx, "leave", request{}) }

// Elect makes this member a candidate in the election with the given name, and returns the event that
// names the winner. When the winner leaves or dies, another candidate is [Elected].
func (p *Pool) Elect(ctx context.Context, name string) (Event, error) {
	return p.call(ctx, "elect", request{Name: name})
}

// Signal sends a signal to the members in to, or to all members if to is empty.
func (p *Pool) Signal(ctx context.Context, name, data string, to ...string) (Event, error) {
	return p.call(ctx, "signal", request{Name: name, Data: data, To: to})
}

// MaybeDead asks the pool to check a member that does not respond.
func (p *Pool) MaybeDead(ctx context.Context, member string) (Event, error) {
	return p.call(ctx, "maybe-dead", request{Member: member})
}

// Terminate notifies all members that the work is done. It does not stop any process. Only the first call
// has an effect.
func (p *Pool) Terminate(ctx context.Context, data string) (Event, error) {
	return p.call(ctx, "terminate", request{Data: data})
}

// Events yields the events whose numbers are greater than after, until this member has left or the pool
// has terminated. The iteration also ends after an error. A new call with the number of the last event
// received continues without a gap.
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
