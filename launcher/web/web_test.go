package web_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A fixture is a server with one sweep, whose first task has failed.
type fixture struct {
	state  *record.State
	server *web.Server
	run    *viewtest.Run
	api    string // the address of the run's overview
	reruns int

	selectors [][]string // of the actions on selected tasks, and their plans
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := new(fixture)
	var err error
	f.state, err = record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	plan := func(_ context.Context, _ record.RunInfo, request web.RerunRequest) (web.RerunReply, error) {
		f.selectors = append(f.selectors, request.Selector)
		return web.RerunReply{Tasks: []string{"1"}}, nil
	}
	rerun := func(_ context.Context, _ record.RunInfo, request web.RerunRequest) (web.RerunReply, error) {
		f.reruns++
		f.selectors = append(f.selectors, request.Selector)
		return web.RerunReply{Run: "next"}, nil
	}
	cancel := func(_ context.Context, _ record.RunInfo, selector []string) (web.CancelReply, error) {
		f.selectors = append(f.selectors, selector)
		return web.CancelReply{Count: 1}, nil
	}
	f.server, err = web.Listen(web.Config{State: f.state, PlanRerun: plan, Rerun: rerun, PlanCancel: cancel, CancelTasks: cancel})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- f.server.Serve(t.Context()) }()
	t.Cleanup(func() {
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	f.run = viewtest.NewRun(t, f.state, record.RunStarted{}, &tasks.Sweep{Params: []tasks.Param{{Name: "--max-cost", Values: []string{"5", "6"}}}})
	f.run.At(1, record.TasksEnded{Site: "lab", Tasks: []record.TaskEnded{{Task: 1, Exit: 1}}})
	f.api = f.server.URL("") + "api/runs/" + f.run.Name
	return f
}

func (f *fixture) do(method, address string, change func(*http.Request)) *httptest.ResponseRecorder {
	request := httptest.NewRequest(method, address, nil)
	if change != nil {
		change(request)
	}
	response := httptest.NewRecorder()
	f.server.ServeHTTP(response, request)
	return response
}

func TestEveryRouteChecksTokenHostAndOrigin(t *testing.T) {
	f := newFixture(t)
	f.run.WriteFile("task-1/stdout", "secret")
	f.run.End(2, record.OutcomeApp)
	token := strings.Split(f.api, "/")[3]
	replace := func(with string) func(*http.Request) {
		return func(r *http.Request) { r.URL.Path = strings.Replace(r.URL.Path, "/"+token, with, 1) }
	}
	attacks := map[string]func(*http.Request){
		"no token":       replace(""),
		"short token":    replace("/" + token[1:]),
		"long token":     replace("/" + token + "A"),
		"rebound name":   func(r *http.Request) { r.Host = "localhost.example.org" },
		"other site":     func(r *http.Request) { r.Header.Set("Origin", "http://example.org") },
		"other port":     func(r *http.Request) { r.Header.Set("Origin", "http://127.0.0.1:1") },
		"sandboxed page": func(r *http.Request) { r.Header.Set("Origin", "null") },
	}
	tunnel := func(r *http.Request) {
		r.Host = "localhost:8000"
		r.Header.Set("Origin", "http://localhost:8000")
	}
	routes := []string{"GET " + f.server.URL(""), "GET " + f.server.URL("") + "api/runs", "POST " + f.api + "/plan-rerun", "POST " + f.api + "/rerun"}
	for _, suffix := range []string{"", "/network", "/timeline", "/tasks", "/tasks/1", "/tasks/1/files/stdout", "/results", "/efficiency", "/provenance"} {
		routes = append(routes, "GET "+f.api+suffix)
	}
	for _, action := range taskActions {
		routes = append(routes, "POST "+f.api+action+"?selector=1")
	}
	for _, route := range routes {
		method, address, _ := strings.Cut(route, " ")
		for name, attack := range attacks {
			if response := f.do(method, address, attack); response.Code != http.StatusForbidden || strings.Contains(response.Body.String(), token) {
				t.Errorf("%s with %s: %d %s", route, name, response.Code, response.Body)
			}
		}
		response := f.do(method, address, tunnel)
		if response.Code != http.StatusOK || !strings.HasPrefix(response.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: %d %v %s", route, response.Code, response.Header(), response.Body)
		}
	}
	if f.reruns != 2 {
		t.Errorf("%d reruns, want 2", f.reruns)
	}
}

var taskActions = []string{"/tasks/plan-cancel", "/tasks/cancel", "/tasks/plan-rerun", "/tasks/rerun"}

// An action on tasks gets only a selector that cannot be taken for the whole run, or for a flag.
func TestActionsNeedSelector(t *testing.T) {
	for _, action := range taskActions {
		f := newFixture(t)
		f.run.WriteFile("task-1/stdout", "")
		for _, query := range []string{"", "?selector=", "?select=1", "?selector=1&selector=", "?selector=3", "?selector=--all", "?selector=1&selector=--max-cost%3D5"} {
			if response := f.do("POST", f.api+action+query, nil); response.Code != http.StatusBadRequest {
				t.Errorf("%s%s: %d %s", action, query, response.Code, response.Body)
			}
		}

		query := "?selector=1&selector=state%3Dfailed"
		f.do("GET", f.api+action+query, nil)
		f.do("POST", f.api+action+query, nil)
		if len(f.selectors) != 1 || !slices.Equal(f.selectors[0], []string{"1", "state=failed"}) {
			t.Errorf("%s got the selectors %q, want only the valid one", action, f.selectors)
		}

		f.run.End(2, record.OutcomeApp)
		info, err := f.state.Run(f.run.Name)
		if err == nil {
			err = os.RemoveAll(info.Out)
		}
		if response := f.do("POST", f.api+action+query, nil); err != nil || response.Code != http.StatusConflict {
			t.Errorf("%s without an output directory: %d %s, %v", action, response.Code, response.Body, err)
		}
	}
}

func TestInvalidRequests(t *testing.T) {
	f := newFixture(t)
	for route, want := range map[string]int{
		"GET x":                        http.StatusNotFound,
		"GET /tasks/3":                 http.StatusNotFound,
		"GET /tasks/one":               http.StatusNotFound,
		"GET /tasks?limit=-1":          http.StatusBadRequest,
		"GET /tasks?sort=x":            http.StatusBadRequest,
		"GET /results?metric=x":        http.StatusBadRequest,
		"GET /timeline?buckets=0":      http.StatusBadRequest,
		"GET /timeline?from=NaN":       http.StatusBadRequest,
		"GET /timeline?from=Inf&to=-5": http.StatusOK,
		"GET /cancel":                  http.StatusMethodNotAllowed,
		"POST /rerun":                  http.StatusConflict, // the run is still running
	} {
		method, suffix, _ := strings.Cut(route, " ")
		if response := f.do(method, f.api+suffix, nil); response.Code != want {
			t.Errorf("%s: %d %s, want %d", route, response.Code, response.Body, want)
		}
	}
}

func TestCancel(t *testing.T) {
	f := newFixture(t)
	cancelled := make(chan bool, 1)
	launcher, err := control.ServeRun(system.Real{}, f.run.Dir, control.RunActions{Cancel: func(now bool) { cancelled <- now }})
	if err != nil {
		t.Fatal(err)
	}
	if response := f.do("POST", f.api+"/cancel", nil); response.Code != http.StatusOK || len(cancelled) != 1 || <-cancelled {
		t.Errorf("%d %s, want one graceful cancellation", response.Code, response.Body)
	}
	launcher.Close()
	if response := f.do("POST", f.api+"/cancel", nil); response.Code != http.StatusConflict {
		t.Errorf("without a launcher: %d %s, want 409", response.Code, response.Body)
	}
}

func TestOnlyRasterImagesAreDisplayed(t *testing.T) {
	f := newFixture(t)
	const download = "application/octet-stream attachment"
	for name, c := range map[string]struct{ content, want string }{
		"a.html":    {"<html><script>1</script>", download},
		"a.svg":     {`<svg xmlns="http://www.w3.org/2000/svg"/>`, download},
		"a.png":     {"<html><script>1</script>", download},
		"a.pdf":     {"%PDF-1.4", download},
		"sub/b.txt": {"\x89PNG\r\n\x1a\n<script>1</script>", "image/png inline"},
	} {
		f.run.WriteFile("task-1/"+name, c.content)
		response := f.do("GET", f.api+"/tasks/1/files/"+name, nil)
		header := response.Header()
		got := header.Get("Content-Type") + " " + header.Get("Content-Disposition")
		if !strings.HasPrefix(got, c.want) || response.Body.String() != c.content || header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %v %q, want %s", name, header, response.Body, c.want)
		}
	}

	f.run.WriteFile("other", "secret")
	for name, target := range map[string]string{"absolute": filepath.Join(f.run.Out, "other"), "relative": "../other", "up": ".."} {
		if err := os.Symlink(target, filepath.Join(f.run.Out, "task-1", name)); err != nil {
			t.Skip(err)
		}
	}
	for _, name := range []string{"absolute", "relative", "up/other", "..%2Fother", "%2E%2E/other", "sub"} {
		if response := f.do("GET", f.api+"/tasks/1/files/"+name, nil); response.Code != http.StatusNotFound {
			t.Errorf("%s: %d %s, want 404", name, response.Code, response.Body)
		}
	}
}

// Every text of this run is as long as it can be, and grows sixfold when it is escaped.
func TestReportOfHostileRunIsSmallAndInert(t *testing.T) {
	f := newFixture(t)
	markup := func(n int) string { return fmt.Sprint("</script><!--", n, strings.Repeat("<", 300)) }
	const size = 400
	sweep := &tasks.Sweep{Params: []tasks.Param{{Name: "x"}}}
	for i := range size {
		sweep.Params[0].Values = append(sweep.Params[0].Values, markup(i))
	}
	r := viewtest.NewRun(t, f.state, record.RunStarted{}, sweep)
	for i := range size {
		site := fmt.Sprint("site", i)
		task := record.TaskEnded{Task: i + 1, Exit: i % 2, Reason: markup(i), Result: fmt.Sprintf(`{"%s": %d}`, markup(i % 4)[:99], i)}
		r.At(1, record.TasksEnded{Site: site, Host: markup(i), Tasks: []record.TaskEnded{task}}, record.SiteChanged{Site: site, Failures: hint.Failures{{Text: markup(i), Hints: []string{markup(i)}}}})
	}
	run, err := view.Open(f.state, r.Name)
	if err == nil {
		err = run.Update(t.Context(), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	html, err := web.Report(t.Context(), run)
	if err != nil {
		t.Fatal(err)
	}
	if len(html) >= web.MaxReport || bytes.Count(html, []byte("</script")) != 2 || bytes.Contains(html, []byte("<!--")) {
		t.Errorf("the report has %d bytes and %d script elements", len(html), bytes.Count(html, []byte("</script")))
	}
	_, data, _ := bytes.Cut(html, []byte(`id="snapshot">`))
	var snapshot view.Snapshot
	if err := json.NewDecoder(bytes.NewReader(data)).Decode(&snapshot); err != nil {
		t.Fatal(err)
	}
	if rows := len(snapshot.Tasks.Rows); rows == 0 || rows == size || snapshot.Tasks.States["failed"] != size/2 || len(snapshot.Results) == 0 {
		t.Errorf("the report has %d rows and the counts %v, want some of the rows and complete counts", rows, snapshot.Tasks.States)
	}
}

func TestListensOnLoopback(t *testing.T) {
	if address := newFixture(t).server.URL(""); !strings.HasPrefix(address, "http://127.0.0.1:") {
		t.Errorf("the server is at %s, want 127.0.0.1", address)
	}
}

// A login must also be removed from a text that is too long to be shown completely.
func TestNoViewHasTheSecretsOfURLs(t *testing.T) {
	f := newFixture(t)
	long := "https://me:" + strings.Repeat("s3cret", 1000) + "@a/f"
	signed := "https://a/g?sig=s3cret"
	sweep := &tasks.Sweep{Params: []tasks.Param{{Name: "u", Values: []string{long, signed}}}}
	run := viewtest.NewRun(t, f.state, record.RunStarted{}, sweep)
	run.At(1, record.TasksEnded{Site: "lab", Tasks: []record.TaskEnded{{Task: 1, Exit: 1, Result: long, Reason: long}}})
	run.WriteFile("task-1/stdout", signed)
	run.End(2, record.OutcomeApp)

	api := f.server.URL("") + "api/runs/" + run.Name
	for _, route := range []string{"/tasks", "/tasks/1", "/tasks?param.u=" + url.QueryEscape("https://a/g?...")} {
		body := f.do("GET", api+route, nil).Body.String()
		if strings.Contains(body, "s3cret") || !strings.Contains(body, `"https://a/g?..."`) {
			t.Errorf("%s: %s", route, body)
		}
	}
}
