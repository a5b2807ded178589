package k8s_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/zorilla-grid/zorilla/backends/k8s"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// An api is a server that stores objects by name, and answers listings with fixed items.
type api struct {
	server *httptest.Server

	mu      sync.Mutex
	token   string            // the valid token
	objects map[string][]byte // the bodies of the created objects, by COLLECTION/NAME
	items   map[string]string // the items of each collection's listing
	deleted []string
	// lose reports whether the response to a request is lost after the request has taken effect.
	lose func(*http.Request) bool
}

func newAPI(t *testing.T) *api {
	a := &api{token: "valid", objects: make(map[string][]byte)}
	a.server = httptest.NewTLSServer(a)
	t.Cleanup(a.server.Close)
	return a
}

func (a *api) change(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

func (a *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if path.Base(r.URL.Path) == "exec" {
		serveExec(w, r)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	status, body := a.answer(r)
	if a.lose != nil && a.lose(r) {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}

func (a *api) answer(r *http.Request) (int, string) {
	_, name, inNamespace := strings.Cut(r.URL.Path, "/namespaces/lab/")
	switch {
	case r.Header.Get("Authorization") != "Bearer "+a.token:
		return http.StatusUnauthorized, `{"message":"Unauthorized"}`
	case !inNamespace:
		return http.StatusCreated, `{"status":{"allowed":true}}`
	case r.Method == http.MethodPost:
		body, _ := io.ReadAll(r.Body)
		var object struct{ Metadata struct{ Name string } }
		_ = json.Unmarshal(body, &object)
		name += "/" + object.Metadata.Name
		if a.objects[name] != nil {
			return http.StatusConflict, `{"reason":"AlreadyExists"}`
		}
		a.objects[name] = body
	case r.Method == http.MethodDelete:
		delete(a.objects, name)
		a.deleted = append(a.deleted, name+"?"+r.URL.RawQuery)
	case !strings.Contains(name, "/"):
		return http.StatusOK, `{"items":[` + a.items[name] + `]}`
	}
	return http.StatusOK, `{"metadata":{"uid":"job-uid"}}`
}

// serveExec acts like a command that copies its input to its output and exits with status 7.
func serveExec(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"v5.channel.k8s.io"}})
	if err != nil {
		return
	}
	defer conn.Close(websocket.StatusNormalClosure, "")
	conn.SetReadLimit(-1)
	for {
		_, m, err := conn.Read(r.Context())
		if err != nil || m[0] == 255 {
			break
		}
		m[0] = 1
		_ = conn.Write(r.Context(), websocket.MessageBinary, m)
	}
	const status = `{"status":"Failure","reason":"NonZeroExitCode","details":{"causes":[{"reason":"ExitCode","message":"7"}]}}`
	_ = conn.Write(r.Context(), websocket.MessageBinary, []byte("\x03"+status))
}

// backend returns a backend whose kubeconfig, in dir, has the context "test" with the given user.
func (a *api) backend(t *testing.T, dir, user string) k8s.Backend {
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.server.Certificate().Raw})
	first := write(t, dir, "first", "users: [{name: me, user: "+user+"}]")
	second := write(t, dir, "second", fmt.Sprintf(`
clusters: [{name: c, cluster: {server: %q, certificate-authority-data: %s}}]
users: [{name: me, user: {token: shadowed}}]
contexts: [{name: test, context: {cluster: c, user: me}}]`, a.server.URL, base64.StdEncoding.EncodeToString(authority)))
	return k8s.Backend{Kubeconfig: strings.Join([]string{filepath.Join(dir, "missing"), first, second}, string(filepath.ListSeparator))}
}

func write(t *testing.T, dir, name, text string) string {
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func target(context string) gat.Target {
	return gat.Target{URL: &url.URL{Scheme: "k8s", Host: context, Path: "/lab"}}
}

func openWith(t *testing.T, b k8s.Backend) gat.Login {
	l, err := b.Open(t.Context(), target("test"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func (a *api) open(t *testing.T) gat.Login {
	return openWith(t, a.backend(t, t.TempDir(), "{token: valid}"))
}

func TestCheck(t *testing.T) {
	for text, valid := range map[string]bool{
		"k8s://c/lab":                    true,
		"k8s://admin@c/lab?gpu=a.com/b":  true,
		"k8s:///lab?context=arn:aws:a/b": true,
		"k8s://c":                        false,
		"k8s:///lab":                     false,
		"k8s://c/a/b":                    false,
		"k8s://me:password@c/lab":        false,
		"k8s://c/lab?context=d":          false,
		"k8s://c/lab?gpu=cpu":            false,
		"k8s://c/lab?other=1":            false,
	} {
		u, _ := url.Parse(text)
		if err := (k8s.Backend{}).Check(u); (err == nil) != valid {
			t.Errorf("Check(%s) = %v, want valid = %v", text, err, valid)
		}
	}
}

func TestRefusedLogins(t *testing.T) {
	a := newAPI(t)
	for name, user := range map[string]string{
		"expired token":  "{token: old}",
		"no credential":  "{}",
		"missing plugin": "{exec: {command: no-such-plugin, installHint: Install it.}}",
	} {
		t.Run(name, func(t *testing.T) {
			err := gattest.Refused(t, a.backend(t, t.TempDir(), user), target("test"), gat.Denied)
			if runtime.GOOS != "windows" {
				golden.Check(t, "", err)
			}
		})
	}
	gattest.Refused(t, a.backend(t, t.TempDir(), "{}"), target("other"), gat.Permanent, "other", "test")
	gattest.Refused(t, a.backend(t, t.TempDir(), "{token: valid, as: admin}"), target("test"), gat.Permanent)
}

// A plugin's token is cached until the server rejects it.
func TestPlugin(t *testing.T) {
	skip.UnlessUnix(t, "the plugin is cat")
	a := newAPI(t)
	dir := t.TempDir()
	file := write(t, dir, "credential", `{"status": {"token": "valid"}}`)
	l := openWith(t, a.backend(t, dir, fmt.Sprintf("{exec: {command: cat, args: [%q]}}", file)))
	write(t, dir, "credential", `{"status": {"token": "renewed"}}`)
	for _, token := range []string{"valid", "renewed"} {
		a.change(func() { a.token = token })
		if _, err := l.Status(t.Context(), id); err != nil {
			t.Errorf("the server accepts the token %q: %v", token, err)
		}
	}
}

var job = gat.JobSpec{Argv: []string{"/bin/echo", "a b $(id)"}, Stdin: []byte("secret")}

// If the first response for each object is lost, there is still one Job with its Secret.
func TestSubmitWithLostResponses(t *testing.T) {
	a := newAPI(t)
	l := a.open(t)
	seen := make(map[string]bool)
	a.change(func() {
		a.lose = func(r *http.Request) bool {
			first := r.Method == http.MethodPost && !seen[r.URL.Path]
			seen[r.URL.Path] = true
			return first
		}
	})
	ids, err := l.Submit(t.Context(), job)
	a.change(func() {
		if err != nil || len(ids) != 1 || len(a.objects) != 2 {
			t.Fatalf("got jobs %q, error %v and %d objects; want one job of two objects", ids, err, len(a.objects))
		}
		if manifest := a.objects["jobs/"+string(ids[0])]; bytes.Contains(manifest, []byte("$(id)")) {
			t.Errorf("the Job contains the command: %s", manifest)
		}
		if secret := a.objects["secrets/"+string(ids[0])]; !bytes.Contains(secret, []byte("job-uid")) {
			t.Errorf("the Secret has no owner: %s", secret)
		}
	})
}

// If the server stops during a submission, the search for its jobs deletes the Job that has no Secret.
func TestSubmitToStoppedServer(t *testing.T) {
	a := newAPI(t)
	l := a.open(t)
	a.change(func() {
		a.lose = func(*http.Request) bool { // reject all later requests
			wasUp := a.token == "valid"
			a.token = "other"
			return wasUp
		}
	})
	if ids, err := l.Submit(t.Context(), job); len(ids) > 0 || !errors.Is(err, gat.ErrUnsure) {
		t.Fatalf("got jobs %q and error %v, want ErrUnsure", ids, err)
	}
	a.change(func() {
		a.token = "valid"
		a.lose = nil
	})
	_, err := l.(gat.Finder).Find(t.Context(), job.Name, time.Time{})
	a.change(func() {
		if err != nil || len(a.objects) > 0 {
			t.Errorf("got error %v and %d objects, want none", err, len(a.objects))
		}
	})
}

const id = "zorilla-test-aaaaaaaaaa"

func listing(podStatus, event string) map[string]string {
	items := map[string]string{"jobs": `{"metadata":{"name":"` + id + `","uid":"job-uid"}}`}
	if podStatus != "" {
		items["pods"] = `{"metadata":{"name":"pod","labels":{"zorilla/job":"` + id + `"}},"status":` + podStatus + `}`
	}
	if event != "" {
		items["events"] = fmt.Sprintf(`{"involvedObject":{"uid":"job-uid"},"reason":"FailedCreate","message":%q}`, event)
	}
	return items
}

func container(state string) string {
	return `{"containerStatuses":[{"name":"sidecar","state":{"running":{}}},{"name":"job","state":` + state + `}]}`
}

// The reasons and messages are those of Kubernetes 1.34, shortened.
func TestStatus(t *testing.T) {
	const forbidden = `Error creating: pods "zorilla-q7m7w" is forbidden: `
	const unschedulable = `{"phase":"Pending","conditions":[{"type":"PodScheduled","status":"False","reason":"Unschedulable",
		"message":"0/1 nodes are available: 1 Insufficient nvidia.com/gpu. no new claims to deallocate, preemption: 0/1"}]}`
	a := newAPI(t)
	for name, test := range map[string]struct {
		pod, event string
		state      gat.State
		exit       int
		reason     string
	}{
		"new":           {"", "", gat.Queued, -1, ""},
		"quota":         {"", forbidden + "exceeded quota: none, requested: pods=1", gat.Queued, -1, "exceeded quota"},
		"policy":        {"", forbidden + `violates PodSecurity "restricted:latest"`, gat.Held, -1, "PodSecurity"},
		"unschedulable": {unschedulable, "", gat.Queued, -1, "Insufficient nvidia.com/gpu"},
		"image":         {container(`{"waiting":{"reason":"ErrImagePull","message":"failed to pull\u001b"}}`), "", gat.Held, -1, "ErrImagePull"},
		"running":       {container(`{"running":{}}`), "", gat.Running, -1, ""},
		"done":          {container(`{"terminated":{"exitCode":0,"reason":"Completed"}}`), "", gat.Done, 0, ""},
		"failed":        {container(`{"terminated":{"exitCode":7,"reason":"Error","message":"a\nlast\n"}}`), "", gat.Failed, 7, "last"},
	} {
		l := a.open(t)
		a.change(func() {
			a.items = listing(test.pod, test.event)
			a.deleted = nil
		})
		all, err := l.Status(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		st := all[0]
		if st.State != test.state || st.Exit != test.exit || !strings.Contains(st.Reason, test.reason) || strings.Contains(st.Reason, "\x1b") {
			t.Errorf("%s: got %+v, want %v, exit status %d and %q", name, st, test.state, test.exit, test.reason)
		}
		a.change(func() {
			if (len(a.deleted) > 0) != test.state.Final() {
				t.Errorf("%s: deleted %q, want a deletion only of a job that has ended", name, a.deleted)
			}
			a.items = nil
		})
		want := gat.Cancelled
		if test.state.Final() {
			want = test.state
		}
		if all, err := l.Status(t.Context(), id); err != nil || all[0].State != want {
			t.Errorf("%s: after the Job is gone, got %+v and error %v, want %v", name, all, err, want)
		}
	}
}

func TestPollInterval(t *testing.T) {
	a := newAPI(t)
	l := a.open(t)
	ids, err := l.Submit(t.Context(), job)
	if err != nil {
		t.Fatal(err)
	}
	submitted := time.Now()
	every := l.(gat.Paced).PollEvery
	// after returns the interval after a poll that finds the job's pod with the given status.
	after := func(podStatus string) time.Duration {
		items := listing(podStatus, "")
		for name, text := range items {
			items[name] = strings.ReplaceAll(text, id, string(ids[0]))
		}
		a.change(func() { a.items = items })
		if _, err := l.Status(t.Context(), ids...); err != nil {
			t.Fatal(err)
		}
		return every()
	}
	if got := after(""); got < 2*time.Second || got >= time.Minute {
		t.Errorf("a new job is polled every %v, want a few seconds", got)
	}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(submitted.Add(2 * time.Minute)))
		if got := every(); got != time.Minute {
			t.Errorf("a job that has waited for two minutes is polled every %v, want a minute", got)
		}
	})
	if got := after(container(`{"running":{}}`)); got != time.Minute {
		t.Errorf("a running job is polled every %v, want a minute", got)
	}
}

// Cancel deletes the pod too, and never deletes a Job of someone else.
func TestCancel(t *testing.T) {
	a := newAPI(t)
	err := a.open(t).Cancel(t.Context(), id, "training", "../secrets/x")
	a.change(func() {
		if want := "jobs/" + id + "?propagationPolicy=Foreground"; err != nil || len(a.deleted) != 1 || a.deleted[0] != want {
			t.Errorf("deleted %q, error %v; want %q", a.deleted, err, want)
		}
	})
}

func TestInside(t *testing.T) {
	a := newAPI(t)
	l := a.open(t).(gat.Insider)
	command := gat.Command{Argv: []string{"cat"}}
	if _, err := l.Inside(t.Context(), id, 0, command); gat.ClassOf(err) != gat.NotFound {
		t.Errorf("a job without a pod: got %v, want class NotFound", err)
	}
	a.change(func() { a.items = listing(container(`{"running":{}}`), "") })
	p, err := l.Inside(t.Context(), id, 0, command)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	input := bytes.Repeat([]byte("0123456789"), 10_000)
	go func() {
		_, _ = p.Stdin().Write(input)
		p.Stdin().Close()
	}()
	output, _ := io.ReadAll(p.Stdout())
	if status, err := p.Wait(); status != 7 || err != nil || !bytes.Equal(output, input) {
		t.Errorf("got %d bytes, status %d and error %v; want the input and status 7", len(output), status, err)
	}
}
