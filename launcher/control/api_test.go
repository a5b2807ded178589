package control

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

type text struct{ Text string }

const (
	echoRoute Route[text, text]       = "POST /echo"
	failRoute Route[text, None]       = "POST /fail"
	talkRoute StreamRoute[text, text] = "POST /talk"
)

var testLimits = Limits{MaxConns: 4, MaxRequest: 1000, Timeout: 5 * time.Second}

type talkFunc = func(context.Context, text, *Stream) (text, error)

func testAPI(talk talkFunc) *API {
	api := NewAPI(testLimits)
	echoRoute.Handle(api, func(_ context.Context, in text) (text, error) { return in, nil })
	failRoute.Handle(api, func(_ context.Context, in text) (None, error) { return None{}, errors.New(in.Text) })
	talkRoute.Handle(api, talk)
	return api
}

// serve serves an API in memory until the test ends.
func serve(t *testing.T, api *API) (*Server, *Client) {
	l := controltest.NewListener(t)
	server := api.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	return server, &Client{Dial: l.Dial}
}

func dial(t *testing.T, c *Client) net.Conn {
	t.Helper()
	conn, err := c.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// background runs f on a goroutine, and returns a function that waits for it.
func background(f func()) (wait func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	return wg.Wait
}

func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		server, client := serve(t, testAPI(nil))
		in := text{controltest.Awkward}
		if got, err := echoRoute.Call(t.Context(), client, in); err != nil || got != in {
			t.Errorf("echo = %q, %v; want %q", got, err, in)
		}
		if _, err := failRoute.Call(t.Context(), client, in); !HasCode(err, CodeFailed) || err.Error() != in.Text {
			t.Errorf("fail = %q; want the handler's error", err)
		}
		_ = server.Close()
		_, err := echoRoute.Call(t.Context(), client, in)
		if _, ok := errors.AsType[*DialError](err); !ok {
			t.Errorf("after Close: %v; want a DialError", err)
		}
		if d := time.Since(start); d != 0 {
			t.Errorf("something waited for a timer of %v", d)
		}
	})
}

func TestBadRequests(t *testing.T) {
	type newer struct{ Text, Added string }
	synctest.Test(t, func(t *testing.T) {
		_, client := serve(t, testAPI(nil))
		ctx := t.Context()
		wantCode := func(code Code) func(any, error) {
			return func(_ any, err error) {
				t.Helper()
				if !HasCode(err, code) {
					t.Errorf("got %#v, want code %s", err, code)
				}
			}
		}
		huge := text{strings.Repeat("x", 1<<20)}
		wantCode(CodeTooLarge)(echoRoute.Call(ctx, client, huge))
		wantCode(CodeTooLarge)(talkRoute.Follow(ctx, client, huge, Follower{}))
		wantCode(CodeBadRequest)(Route[newer, text](echoRoute).Call(ctx, client, newer{}))
		wantCode(CodeBadRequest)(Route[int, text](echoRoute).Call(ctx, client, 1))
		wantCode(CodeUnknownRoute)(Route[None, None]("GET /v2/echo").Call(ctx, client, None{}))
		wantCode(CodeUnknownRoute)(Route[None, None]("GET /echo").Call(ctx, client, None{}))
	})
}

// The server disconnects a client that sends invalid data or stalls, and continues to serve other clients.
func TestHostileClients(t *testing.T) {
	for name, request := range map[string]string{
		"silence":         "",
		"half a header":   "POST /echo HTTP/1.1\r\nHost",
		"half a body":     "POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\n{",
		"endless header":  "POST /echo HTTP/1.1\r\nHost: " + strings.Repeat("x", 1<<20),
		"older protocol":  `{"v":1,"do":"status"}` + "\n",
		"bad stream line": "POST /talk HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\n{}\nnonsense\n",
		"endless line":    "POST /talk HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\n{}\n" + strings.Repeat("x", 9999),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, client := serve(t, testAPI(func(ctx context.Context, _ text, _ *Stream) (text, error) {
					<-ctx.Done()
					return text{}, ctx.Err()
				}))
				conn := dial(t, client)
				start := time.Now()
				written := background(func() { _, _ = io.WriteString(conn, request) })
				_, _ = io.Copy(io.Discard, conn)
				written()
				if d := time.Since(start); d > testLimits.Timeout+time.Second {
					t.Errorf("the server closed the connection after %v", d)
				}
				if _, err := echoRoute.Call(t.Context(), client, text{}); err != nil {
					t.Errorf("the next request: %v", err)
				}
			})
		})
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := serve(t, testAPI(nil))
		for range testLimits.MaxConns {
			dial(t, client)
		}
		start := time.Now()
		if _, err := echoRoute.Call(t.Context(), client, text{}); err != nil || time.Since(start) != testLimits.Timeout {
			t.Errorf("got %v after %v; want a reply when the silent clients have timed out", err, time.Since(start))
		}

		dial(t, client)
		synctest.Wait()
		start = time.Now()
		_ = server.Close()
		if d := time.Since(start); d != closeReadTimeout {
			t.Errorf("a silent client delayed Close by %v, want %v", d, closeReadTimeout)
		}
	})
}

func TestServersOfOtherKinds(t *testing.T) {
	const header = "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n"
	for name, test := range map[string]struct {
		reply string
		want  error
	}{
		"older run":    {`{"v":1,"type":"done","error":"invalid character"}` + "\n", ErrProtocol},
		"no reply":     {"", ErrNoReply},
		"other server": {"HTTP/1.1 404 Not Found\r\nContent-Length: 3\r\n\r\nno\n", ErrProtocol},
		"dying server": {header + `{"Text":`, ErrDisconnected},
	} {
		t.Run(name, func(t *testing.T) {
			conn, server := net.Pipe()
			defer background(func() {
				defer server.Close()
				_, _ = bufio.NewReader(server).ReadString('\n')
				_, _ = io.WriteString(server, test.reply)
			})()
			client := &Client{Dial: func(context.Context) (net.Conn, error) { return conn, nil }}
			if _, err := echoRoute.Call(t.Context(), client, text{}); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}

// The client's timeout applies until a reply begins. Then a stream may last for any time.
func TestClientTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slowRoute Route[None, None] = "GET /slow"
		api := testAPI(func(ctx context.Context, in text, _ *Stream) (text, error) {
			<-time.After(24 * time.Hour)
			return in, ctx.Err()
		})
		slowRoute.Handle(api, func(ctx context.Context, _ None) (None, error) {
			<-ctx.Done()
			return None{}, nil
		})
		_, client := serve(t, api)
		client.Timeout = time.Minute
		start := time.Now()
		if _, err := slowRoute.Call(t.Context(), client, None{}); err == nil || time.Since(start) != client.Timeout {
			t.Errorf("call: %v after %v; want an error after %v", err, time.Since(start), client.Timeout)
		}
		if _, err := talkRoute.Follow(t.Context(), client, text{}, Follower{}); err != nil {
			t.Errorf("stream: %v", err)
		}
	})
}

// askTwice withdraws its first question, and returns the answer to the second.
func askTwice(ctx context.Context, in text, s *Stream) (text, error) {
	s.Event(record.Event{Data: record.Noted{}})
	shortCtx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := s.Ask(shortCtx, "das", "first", false); !errors.Is(err, context.DeadlineExceeded) {
		return text{}, errors.Join(errors.New("the first question was not withdrawn"), err)
	}
	<-s.Stop()
	answer, err := s.Ask(ctx, "das", in.Text, true)
	return text{answer}, err
}

// answerSecond is the follower for askTwice. It answers the first question too late.
func answerSecond(t *testing.T) Follower {
	stop := make(chan struct{})
	return Follower{Stop: stop, Ask: func(ctx context.Context, site, question string, secret bool) (string, error) {
		if question == "first" {
			<-ctx.Done()
			close(stop)
			return "late", nil
		}
		if site != "das" || !secret {
			t.Errorf("asked for site %q, secret %v", site, secret)
		}
		return question + "!", nil
	}}
}

func TestQuestions(t *testing.T) {
	in := text{controltest.Awkward}
	want := text{controltest.Awkward + "!"}
	t.Run("connection", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, client := serve(t, testAPI(askTwice))
			if got, err := talkRoute.Follow(t.Context(), client, in, answerSecond(t)); err != nil || got != want {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		})
	})
	t.Run("pipes", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fromClient, toServer := io.Pipe()
			fromServer, toClient := io.Pipe()
			ctx, s := NewPipeStream(fromClient, toClient)
			defer background(func() { s.Finish(askTwice(ctx, in, s)) })()
			if got, err := FollowPipe[text](fromServer, toServer, answerSecond(t)); err != nil || got != want {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
			<-ctx.Done()
			if _, err := s.Ask(t.Context(), "das", "anybody?", false); !errors.Is(err, ErrClientGone) {
				t.Errorf("a question after the end: %v", err)
			}
		})
	})
}

func TestClientLeavesDuringQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(chan error, 1)
		_, client := serve(t, testAPI(func(ctx context.Context, _ text, s *Stream) (text, error) {
			_, err := s.Ask(context.WithoutCancel(ctx), "das", "anybody?", true)
			<-ctx.Done()
			asked <- err
			return text{}, err
		}))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := talkRoute.Follow(ctx, client, text{}, Follower{Ask: func(ctx context.Context, _, _ string, _ bool) (string, error) {
			cancel()
			return "", ctx.Err()
		}})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the client got %v, want context.Canceled", err)
		}
		if err := <-asked; !errors.Is(err, ErrClientGone) {
			t.Errorf("the server got %v, want ErrClientGone", err)
		}
	})
}

// The handlers need no socket, and no client that keeps the request body open.
func TestPlainHandler(t *testing.T) {
	var stream *Stream
	api := testAPI(func(ctx context.Context, in text, s *Stream) (text, error) {
		stream = s
		if _, err := s.Ask(ctx, "das", "anybody?", true); !errors.Is(err, ErrClientGone) {
			t.Errorf("Ask = %v, want ErrClientGone", err)
		}
		return in, ctx.Err()
	})
	w := httptest.NewRecorder()
	api.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/talk", strings.NewReader(`{"Text":"hello"}`)))
	stream.Event(record.Event{Data: record.Noted{}}) // the response has ended, so this is dropped
	const want = `{"type":"result","result":{"Text":"hello"}}` + "\n"
	if got := w.Body.String(); !strings.HasSuffix(got, want) {
		t.Errorf("the reply is %q, want it to end with %q", got, want)
	}
}
