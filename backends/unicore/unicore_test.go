package unicore_test

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/zorilla-grid/zorilla/backends/unicore"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// The job in the recorded responses, and the requests that concern it.
const (
	jobID = "6dZTN7DRtT5"

	identify = "GET "
	create   = "POST /jobs"
	list     = "GET /jobs"
	query    = "GET /jobs/" + jobID
	storage  = "GET /storages/" + jobID + "-uspace"
	upload   = "PUT /storages/" + jobID + "-uspace/files/job.sh"
	start    = "POST /jobs/" + jobID + "/actions/start"
	remove   = "DELETE /jobs/" + jobID
)

var noTime time.Time

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A replay is a server that answers with recorded responses.
type replay struct {
	t      *testing.T
	target gat.Target

	mu        sync.Mutex
	responses map[string][]http.HandlerFunc // by request; the last response is repeated
	bodies    map[string][]string           // the bodies of the received requests
}

// newReplay returns a server that accepts one job.
func newReplay(t *testing.T) *replay {
	r := &replay{t: t, responses: make(map[string][]http.HandlerFunc), bodies: make(map[string][]string)}
	server := httptest.NewUnstartedServer(r)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	r.target = gat.Target{
		URL:  &url.URL{Scheme: "unicore", User: url.User("me"), Host: server.Listener.Addr().String(), Path: "/SITE", RawQuery: "ca=~/ca"},
		Home: t.TempDir(),
		Ask:  func(context.Context, string, string, bool) (string, error) { return "secret", nil },
	}
	r.write("ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	r.on(identify, r.recorded("user"))
	r.on("GET /factories/default_target_system_factory", r.recorded("factory"))
	r.on(create, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "https://ux.test:8443/rest/core/jobs/"+jobID)
		w.WriteHeader(http.StatusCreated)
	})
	r.on(list, r.recorded("no jobs"))
	r.on(query, r.recorded("ready"), r.recorded("running"))
	r.on(storage, r.recorded("directory"))
	for _, request := range []string{upload, start, remove} {
		r.on(request, respond(http.StatusNoContent, ""))
	}
	return r
}

func (r *replay) write(name, content string) {
	check(r.t, os.WriteFile(filepath.Join(r.target.Home, name), []byte(content), 0o600))
}

func (r *replay) on(request string, responses ...http.HandlerFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.responses[request] = responses
}

func (r *replay) received(request string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bodies[request]
}

func (r *replay) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	key := request.Method + " " + strings.TrimPrefix(request.URL.Path, "/SITE/rest/core")
	body, _ := io.ReadAll(request.Body)
	r.mu.Lock()
	r.bodies[key] = append(r.bodies[key], string(body))
	responses := r.responses[key]
	if len(responses) > 1 {
		r.responses[key] = responses[1:]
	}
	r.mu.Unlock()
	if len(responses) == 0 {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	responses[0](w, request)
}

func (r *replay) recorded(name string) http.HandlerFunc { return respond(http.StatusOK, r.body(name)) }

// body returns the body of a recorded response.
func (r *replay) body(name string) string {
	archive, err := txtar.ParseFile("testdata/responses.txtar")
	check(r.t, err)
	for _, f := range archive.Files {
		if f.Name == name {
			return string(f.Data)
		}
	}
	r.t.Fatalf("no recorded response %q", name)
	return ""
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func lose(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func (r *replay) open() gat.Login {
	l, err := unicore.New().Open(r.t.Context(), r.target)
	check(r.t, err)
	r.t.Cleanup(func() { l.Close() })
	return l
}

// wantError checks the class and the message of an error.
func (r *replay) wantError(err error, class gat.Class) {
	r.t.Helper()
	if err == nil || gat.ClassOf(err) != class {
		r.t.Fatalf("error %v, want class %v", err, class)
	}
	golden.Check(r.t, "", err, r.target.URL.Host, "HOST", r.target.Home+string(filepath.Separator), "~/")
}

func TestInvalidURLs(t *testing.T) {
	for _, text := range []string{
		"unicore://me@/SITE",
		"unicore://me@host/A/B",
		"unicore://me:secret@host/SITE",
		"unicore://host/SITE?token=abc",
		"unicore://host/SITE?token_file=relative",
		"unicore://host/SITE?ssh_key=~/key",
		"unicore://me@host/SITE?key=~/key",
		"unicore://me@host/SITE?token_file=~/a&cert=~/b",
	} {
		u, err := url.Parse(text)
		check(t, err)
		golden.Check(t, text, unicore.New().Check(u))
	}
}

func TestLoginFails(t *testing.T) {
	token := func(content string) func(*replay) {
		return func(r *replay) {
			r.write("token", content)
			r.target.URL.RawQuery += "&token_file=~/token"
		}
	}
	for name, c := range map[string]struct {
		change func(*replay)
		class  gat.Class
	}{
		"wrong password": {func(r *replay) { r.on(identify, respond(http.StatusForbidden, "")) }, gat.Denied},
		"anonymous":      {func(r *replay) { r.on(identify, r.recorded("anonymous")) }, gat.Denied},
		"no credential":  {func(r *replay) { r.target.URL.User = nil }, gat.Denied},
		"no terminal":    {func(r *replay) { r.target.Ask = nil }, gat.Denied},
		"expired token":  {token("e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"exp":2000}`)) + ".c2ln\n"), gat.Denied},
		"empty token":    {token(""), gat.Denied},
		"unknown site":   {func(r *replay) { r.target.URL.Path = "/OTHER" }, gat.NotFound},
		"other server":   {func(r *replay) { r.on(identify, respond(http.StatusOK, "{}")) }, gat.Permanent},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReplay(t)
			c.change(r)
			check(t, unicore.New().Check(r.target.URL))
			_, err := unicore.New().Open(t.Context(), r.target)
			r.wantError(err, c.class)
		})
	}
}

// A password is cached only after the server has accepted it.
func TestPasswordIsAskedOnce(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	backend := unicore.New()
	prompts := 0
	r.on(identify, respond(http.StatusForbidden, ""), r.recorded("user"))
	r.target.Ask = func(context.Context, string, string, bool) (string, error) {
		prompts++
		return "secret", nil
	}
	for range 3 {
		if l, err := backend.Open(t.Context(), r.target); err == nil {
			l.Close()
		}
	}
	if prompts != 2 {
		t.Errorf("%d prompts for a rejected login and two accepted ones, want 2", prompts)
	}
}

// The job's description has its resources, but none of the text that the server would pass to a shell.
func TestDescription(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	_, err := r.open().Submit(t.Context(), gat.JobSpec{
		Name:  "name",
		Argv:  []string{"/bin/echo", "a b", "$(id)"},
		Env:   []string{"V=$(id)"},
		Stdin: []byte("secret"),
		Resources: gat.Resources{Cores: 2, GPUs: 1, Memory: 1 << 30, Walltime: time.Hour, Queue: "batch", Account: "physics",
			Constraint: "fast", Exclusive: true, Native: []string{"QoS=long"}},
	})
	check(t, err)
	body := r.received(create)[0]
	_, unique, _ := strings.Cut(body, `"gat-`)
	unique, _, _ = strings.Cut(unique, `"`)
	golden.Check(t, "", body, unique, "RANDOM")
}

func TestSubmissionFails(t *testing.T) {
	fails := func(name string) func(*replay) {
		return func(r *replay) { r.on(query, r.recorded("ready"), r.recorded(name)) }
	}
	for name, c := range map[string]struct {
		change func(*replay)
		class  gat.Class
	}{
		"unknown queue":  {fails("unknown queue"), gat.Invalid},
		"too many nodes": {fails("too many nodes"), gat.Invalid},
		"disk quota": {func(r *replay) {
			r.on(upload, respond(http.StatusInternalServerError, `{"errorMessage":"Disk quota exceeded\u001b","status":500}`))
		}, gat.Permanent},
		"hostile link": {func(r *replay) {
			r.on(query, respond(http.StatusOK, `{"status":"READY","_links":{"workingDirectory":{"href":"https://other/.."}}}`))
		}, gat.Permanent},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReplay(t)
			c.change(r)
			ids, err := r.open().Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
			r.wantError(err, c.class)
			if removals := len(r.received(remove)); len(ids) > 0 || removals != 1 {
				t.Errorf("got the jobs %q and %d removals, want no job and 1 removal", ids, removals)
			}
		})
	}
}

func TestJobQuota(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.on(create, respond(http.StatusInternalServerError, r.body("job quota")))
	_, err := r.open().Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
	r.wantError(err, gat.Permanent)
}

// The real server fails an upload that arrives before the job's directory exists.
func TestUploadWaitsForDirectory(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	r.on(query, r.recorded("ready"), r.recorded("ready"), r.recorded("running"))
	r.on(storage, r.recorded("no directory"), r.recorded("directory"))
	r.on(upload, func(http.ResponseWriter, *http.Request) {
		if n := len(r.received(storage)); n != 2 {
			t.Errorf("the script was uploaded after %d queries, want 2", n)
		}
	})
	_, err := r.open().Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
	check(t, err)
}

func TestLostResponses(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	l := r.open()
	spec := gat.JobSpec{Argv: []string{"/bin/true"}}
	r.on(create, lose)
	ids, err := l.Submit(t.Context(), spec)
	if len(ids) > 0 || gat.ClassOf(err) != gat.Transient || len(r.received(start)) > 0 {
		t.Errorf("Submit = %q, %v when the server has no job; want a transient error", ids, err)
	}

	r.on(list, r.recorded("one job"))
	r.on(start, lose, respond(http.StatusNoContent, ""))
	ids, err = l.Submit(t.Context(), spec)
	if err != nil || len(ids) != 1 || ids[0] != jobID {
		t.Errorf("Submit = %q, %v when the server has the job; want that job", ids, err)
	}
	if n := len(r.received(create)); n != 2 {
		t.Errorf("two submissions sent %d requests to create a job", n)
	}
}

// An ended job is deleted, and its status remains available.
func TestStatus(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	l := r.open()
	for name, want := range map[string]gat.JobStatus{
		"ready":      {ID: jobID, State: gat.Queued, Exit: -1},
		"running":    {ID: jobID, State: gat.Running, Exit: -1},
		"successful": {ID: jobID, State: gat.Done},
		"exit 7":     {ID: jobID, State: gat.Failed, Exit: 7},
		"aborted":    {ID: jobID, State: gat.Cancelled, Exit: -1},
	} {
		before := len(r.received(remove))
		r.on(query, r.recorded(name))
		got, err := l.Status(t.Context(), jobID)
		check(t, err)
		deleted := len(r.received(remove)) > before
		if got[0] != want || deleted != want.State.Final() {
			t.Errorf("%s: status %+v, deleted = %v; want %+v", name, got[0], deleted, want)
		}
		if deleted {
			r.on(query)
			if got, err := l.Status(t.Context(), jobID); err != nil || got[0] != want {
				t.Errorf("%s: status after the deletion %+v, %v; want %+v", name, got, err, want)
			}
		}
	}
}

func TestFindReportsUndeletedJob(t *testing.T) {
	t.Parallel()
	r := newReplay(t)
	l := r.open().(gat.Finder)
	ended := r.recorded("successful")
	r.on(list, r.recorded("one job"))
	r.on(query, ended)
	if _, err := l.Find(t.Context(), "name", noTime); err == nil || gat.ClassOf(err) != gat.Transient {
		t.Errorf("got the error %v, want a transient one", err)
	}

	r.on(query, ended, ended, respond(http.StatusNotFound, ""))
	if found, err := l.Find(t.Context(), "name", noTime); len(found) > 0 || err != nil {
		t.Errorf("Find = %v, %v after a late deletion; want nothing", found, err)
	}
}

func TestDescribe(t *testing.T) {
	t.Parallel()
	got, err := newReplay(t).open().(gat.Describer).Describe(t.Context())
	check(t, err)
	want := gat.QueueInfo{
		Scheduler: "UNICORE",
		Version:   "11.0.0",
		Queues:    []gat.QueueState{{Name: "batch", Default: true, Usable: true, MaxWalltime: time.Hour, NodeCores: 2}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("Describe (-want +got):\n%s", diff)
	}
}

// A shellLedger is a [gat.ShellLedger] that lists its calls, each with the number of jobs that were created and
// removed before it.
type shellLedger struct {
	server *replay
	calls  []string
}

func (s *shellLedger) add(call string) {
	s.calls = append(s.calls, fmt.Sprint(call, " ", len(s.server.received(create)), len(s.server.received(remove))))
}

func (s *shellLedger) Confirm(_ string, id gat.JobID) { s.add("confirm " + string(id)) }
func (s *shellLedger) Remove(string)                  { s.add("remove") }

func (s *shellLedger) Declare(string) error {
	s.add("declare")
	return nil
}

// A site that allows no relay is asked only once. The job is recorded before it is created, and is removed.
func TestRelayIsRefused(t *testing.T) {
	forward := query + "/forward-port"
	for name, change := range map[string]func(*replay){
		"job fails":     func(r *replay) { r.on(query, r.recorded("ready"), r.recorded("exit 7")) },
		"no forwarding": func(r *replay) { r.on(forward, respond(http.StatusForbidden, "")) },
		"other program": func(r *replay) {
			r.on(forward, func(w http.ResponseWriter, _ *http.Request) {
				conn, stream, err := http.NewResponseController(w).Hijack()
				if err != nil {
					return
				}
				defer conn.Close()
				_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
				_, _ = stream.ReadByte()
				_, _ = io.WriteString(conn, "a\x00\x05guess")
				_, _ = io.Copy(io.Discard, stream)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newReplay(t)
			r.on("GET /storages/"+jobID+"-uspace/files/port", respond(http.StatusOK, "7001"))
			change(r)
			ledger := &shellLedger{server: r}
			r.target.Shells = ledger
			l := r.open().(gat.Runner)
			for range 2 {
				_, err := l.Run(t.Context(), gat.Command{Argv: []string{"/bin/true"}})
				if !errors.Is(err, gat.ErrForwarding) {
					t.Fatalf("error %v, want ErrForwarding", err)
				}
				r.wantError(err, gat.Permanent)
			}
			created := len(r.received(create))
			removed := len(r.received(remove))
			if created != 1 || removed != 1 {
				t.Errorf("%d jobs were created and %d removed, want 1 each", created, removed)
			}
			if diff := cmp.Diff([]string{"declare 0 0", "confirm " + jobID + " 1 0", "remove 1 1"}, ledger.calls); diff != "" {
				t.Errorf("calls of the ledger (-want +got):\n%s", diff)
			}
		})
	}
}
