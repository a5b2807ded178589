package arc_test

import (
	"cmp"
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
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/zorilla-grid/zorilla/backends/arc"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

func open(t testing.TB, env map[string]string, target gat.Target) gat.Login {
	t.Helper()
	l, err := arc.NewWith(env).Open(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func submit(t *testing.T, l gat.Login, spec gat.JobSpec) gat.JobID {
	t.Helper()
	ids, err := l.Submit(t.Context(), spec)
	if err != nil || len(ids) != 1 {
		t.Fatalf("Submit = %q, %v; want one job", ids, err)
	}
	return ids[0]
}

func status(t *testing.T, l gat.Login, id gat.JobID) gat.JobStatus {
	t.Helper()
	all, err := l.Status(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return all[0]
}

// A fakeCE replays the responses of a real CE about one job.
type fakeCE struct {
	target gat.Target
	id     gat.JobID // ID of the job in the recorded responses

	mu       sync.Mutex
	files    map[string]string
	next     map[string]string // replaces the response to a request with another file
	requests []string
	bodies   map[string]string
	token    string
}

// lose is a value for fakeCE.next that makes the CE close the connection without a response.
const lose = "lose"

var firstID = regexp.MustCompile(`<id>(\w+)</id>`)

func newFakeCE(t *testing.T, version string) *fakeCE {
	archive, err := txtar.ParseFile("testdata/arc-" + version + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	ce := &fakeCE{files: make(map[string]string), next: make(map[string]string), bodies: make(map[string]string)}
	for _, f := range archive.Files {
		ce.files[f.Name] = string(f.Data)
	}
	ce.id = gat.JobID(firstID.FindStringSubmatch(ce.files["new"])[1])
	server := httptest.NewUnstartedServer(ce)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	ce.target = gat.Target{URL: &url.URL{Scheme: "arc", Host: server.Listener.Addr().String()}, Home: t.TempDir()}

	dir := filepath.Join(ce.target.Home, ".globus", "certificates")
	write(t, filepath.Join(dir, "00000000.0"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	return ce
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// ServeHTTP names a request after its action, or else after the last element of its path. A file of that
// name has the status line and the body of the response.
func (ce *fakeCE) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	name := cmp.Or(r.URL.Query().Get("action"), path.Base(r.URL.Path))
	switch {
	case strings.Contains(string(body), `{"id":"none"}`):
		name = "login"
	case name == "info" && r.Method == http.MethodGet:
		name = "queues"
	}
	ce.mu.Lock()
	defer ce.mu.Unlock()
	ce.requests = append(ce.requests, name)
	ce.bodies[name] = string(body)
	ce.token = strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	conn, _, _ := http.NewResponseController(w).Hijack() // package http cannot send a reason phrase
	defer conn.Close()
	if file := cmp.Or(ce.next[name], name); file != lose {
		line, text, _ := strings.Cut(ce.files[file], "\n")
		fmt.Fprintf(conn, "%s\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", line, len(text), text)
	}
}

// answer makes the CE answer a request with the named file.
func (ce *fakeCE) answer(request, file string) {
	ce.mu.Lock()
	defer ce.mu.Unlock()
	ce.next[request] = file
}

// wantRequests checks the requests since the previous call, ignoring repetitions.
func (ce *fakeCE) wantRequests(t *testing.T, want string) {
	t.Helper()
	ce.mu.Lock()
	defer ce.mu.Unlock()
	if got := strings.Join(slices.Compact(ce.requests), " "); got != want {
		t.Errorf("got requests %q, want %q", got, want)
	}
	ce.requests = nil
}

var (
	tokenEnv = map[string]string{"BEARER_TOKEN": "abc"}
	job      = gat.JobSpec{Name: "run", Argv: []string{"/bin/echo", "a $(b)"}}
)

func eachVersion(t *testing.T, test func(*testing.T, *fakeCE)) {
	t.Parallel()
	for _, version := range []string{"6", "7"} {
		t.Run(version, func(t *testing.T) { test(t, newFakeCE(t, version)) })
	}
}

func checkMessage(t *testing.T, label string, err error, class gat.Class) {
	t.Helper()
	e, ok := errors.AsType[*gat.Error](err)
	if !ok || e.Class != class {
		t.Fatalf("%s: got error %v, want class %v", label, err, class)
	}
	golden.Check(t, label, hint.Add(e.Err.Error(), e.Advice()))
}

func TestJobFails(t *testing.T) {
	eachVersion(t, func(t *testing.T, ce *fakeCE) {
		l := open(t, tokenEnv, ce.target)
		id := submit(t, l, job)
		ce.wantRequests(t, "login new job.sh")
		if strings.Contains(ce.bodies["new"], "$(b)") || !strings.Contains(ce.bodies["job.sh"], "$(b)") {
			t.Errorf("the command must be only in the script, but the description is %s", ce.bodies["new"])
		}
		if st := status(t, l, id); st.State != gat.Queued {
			t.Errorf("the new job is %v", st.State)
		}
		for _, file := range []string{"status failed", "status gone"} {
			ce.answer("status", file)
			if st := status(t, l, id); st.State != gat.Failed || st.Exit != 7 || st.Reason == "" {
				t.Errorf("%s: got %+v, want exit status 7 and a reason", file, st)
			}
		}
		ce.wantRequests(t, "status info clean status")
	})
}

func TestFindAndCancel(t *testing.T) {
	eachVersion(t, func(t *testing.T, ce *fakeCE) {
		ce.files["info"] = strings.ReplaceAll(ce.files["info new"], "<Name>run</Name>", "") // as in a job's first minute
		l := open(t, tokenEnv, ce.target)
		for want, name := range []string{"other", "run"} {
			if found, err := l.(gat.Finder).Find(t.Context(), name, time.Time{}); err != nil || len(found) != want {
				t.Errorf("Find(%q) = %v, %v; want %d jobs", name, found, err, want)
			}
		}
		ce.answer("status", "status gone")
		if st := status(t, l, ce.id); st.State != gat.Unknown {
			t.Errorf("a job that the CE does not have is %v", st.State)
		}
		ce.wantRequests(t, "login jobs info description jobs status")
		if err := l.Cancel(t.Context(), ce.id, "../other"); err != nil {
			t.Fatal(err)
		}
		ce.wantRequests(t, "kill clean")
		if st := status(t, l, ce.id); st.State != gat.Cancelled {
			t.Errorf("the cancelled job is %v", st.State)
		}
	})
}

func TestDescribe(t *testing.T) {
	eachVersion(t, func(t *testing.T, ce *fakeCE) {
		info, err := open(t, tokenEnv, ce.target).(gat.Describer).Describe(t.Context())
		if err != nil || len(info.Queues) != 1 || info.Queues[0].Name != "fork" || !info.Queues[0].Usable {
			t.Errorf("Describe = %+v, %v; want the usable queue fork", info, err)
		}
	})
}

func TestRefusals(t *testing.T) {
	eachVersion(t, func(t *testing.T, ce *fakeCE) {
		// These two responses are not recorded. The first is from ARC's source code.
		ce.files["full"] = "HTTP/1.1 500 No more jobs allowed\n"
		ce.files["hostile"] = strings.ReplaceAll(ce.files["new"], string(ce.id), "../$(id)")
		l := open(t, tokenEnv, ce.target)
		for file, class := range map[string]gat.Class{"unknown queue": gat.Invalid, "stranger": gat.Denied, "full": gat.Transient, "hostile": gat.Permanent} {
			ce.answer("new", file)
			_, err := l.Submit(t.Context(), job)
			checkMessage(t, file, err, class)
		}
		ce.wantRequests(t, "login new")
	})
}

func TestSubmissionFails(t *testing.T) {
	t.Parallel()
	ce := newFakeCE(t, "7")
	l := open(t, tokenEnv, ce.target)
	ce.answer("new", lose)
	if ids, err := l.Submit(t.Context(), job); len(ids) > 0 || gat.ClassOf(err) != gat.Transient {
		t.Errorf("lost ID: Submit = %q, %v; want no job and a transient error", ids, err)
	}
	ce.wantRequests(t, "login new")

	ce.answer("new", "new")
	ce.answer("job.sh", "stranger")
	if ids, err := l.Submit(t.Context(), job); len(ids) > 0 || err == nil {
		t.Errorf("refused script: Submit = %q, %v; want no job and an error", ids, err)
	}
	ce.wantRequests(t, "new job.sh kill clean")

	ce.answer("job.sh", lose)
	submit(t, l, job) // the job may run, so the caller must get its ID
	ce.wantRequests(t, "new job.sh")
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	ce := newFakeCE(t, "7")
	refusal := func(env map[string]string) error {
		return gattest.Refused(t, arc.NewWith(env), ce.target, gat.Denied)
	}
	gattest.Refused(t, arc.NewWith(nil), ce.target, gat.Denied, "BEARER_TOKEN_FILE", "X509_USER_PROXY")
	expired := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"exp":1000000000}`)) + ".c2ln"
	checkMessage(t, "expired", refusal(map[string]string{"BEARER_TOKEN": expired}), gat.Denied)
	checkMessage(t, "malformed", refusal(map[string]string{"BEARER_TOKEN": "a\nb"}), gat.Denied)

	untrusted := ce.target
	untrusted.Home = t.TempDir()
	env := map[string]string{"BEARER_TOKEN": "abc", "X509_CERT_DIR": untrusted.Home}
	gattest.Refused(t, arc.NewWith(env), untrusted, gat.Denied, "X509_CERT_DIR")
	ce.wantRequests(t, "")

	dir := t.TempDir()
	file := filepath.Join(dir, fmt.Sprint("bt_u", os.Getuid()))
	write(t, file, "first\n")
	l := open(t, map[string]string{"XDG_RUNTIME_DIR": dir}, ce.target)
	write(t, file, "renewed\n")
	status(t, l, ce.id)
	ce.wantRequests(t, "login status")
	if ce.token != "renewed" {
		t.Errorf("the CE got the token %q, want the renewed one", ce.token)
	}
}

func TestRender(t *testing.T) {
	t.Parallel()
	u := &url.URL{Scheme: "arc", Host: "ce"}
	for label, r := range map[string]gat.Resources{
		"all":        {Cores: 4, Memory: 1 << 30, Walltime: time.Hour, Queue: `a")(b`, Native: []string{"runtimeEnvironment=A", "runtimeEnvironment=B"}},
		"account":    {Account: "a"},
		"GPUs":       {GPUs: 1},
		"nodes":      {Shape: gat.Multi},
		"overridden": {Native: []string{"Input_Files=x"}},
	} {
		rendering, err := gat.Render(arc.New(), u, gat.JobSpec{Argv: job.Argv, Resources: r})
		text := strings.Join(rendering.Submit, " ")
		if err != nil {
			text = err.Error()
		}
		golden.Check(t, label, text)
	}
	for _, text := range []string{"arc://", "arc://me@ce", "arc://ce:0", "arc://ce/arex", "arc://ce?token=x"} {
		if u, _ := url.Parse(text); arc.New().Check(u) == nil {
			t.Errorf("Check accepts %s", text)
		}
	}
}
