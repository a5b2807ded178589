package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"mime"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

const (
	requestTimeout = 2 * time.Minute
	partialBudget  = 200 * time.Millisecond // time for reading events in a request with ?partial=1

	maxItems  = 200  // sites or warnings in a view
	maxLine   = 2000 // bytes in a message of a rerun
	maxBars   = 3000
	maxPoints = 1000
	maxOutput = 64 << 10
)

// errConflict is matched by the error for an action that the run's state does not allow.
var errConflict = errors.New("not possible")

func (s *Server) newRoutes() http.Handler {
	mux := http.NewServeMux()
	html, policy := page(nil)
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy+"; frame-ancestors 'none'")
		_, _ = w.Write(html) // the browser reports a broken connection
	})
	mux.Handle("GET /api/runs", jsonHandler(func(r *http.Request) (any, error) { return s.list.Runs(r.Context()) }))

	route := func(suffix string, f func(*view.Run, *http.Request, *form) (any, error)) {
		mux.Handle("GET /api/runs/{run}"+suffix, jsonHandler(func(r *http.Request) (reply any, err error) {
			values := &form{Values: r.URL.Query()}
			var budget time.Duration
			if values.Has("partial") {
				budget = partialBudget
			}
			err = s.withRun(r.Context(), r.PathValue("run"), budget, func(run *view.Run) error {
				reply, err = f(run, r, values)
				return errors.Join(values.err, err)
			})
			return reply, err
		}))
	}

	route("", func(run *view.Run, _ *http.Request, _ *form) (any, error) {
		return run.Overview(maxItems), nil
	})
	route("/network", func(run *view.Run, _ *http.Request, f *form) (any, error) {
		return run.Network(f.Values["open"], maxItems), nil
	})
	route("/timeline", func(run *view.Run, _ *http.Request, f *form) (any, error) {
		window := view.Window{From: f.seconds("from"), To: f.seconds("to"), Buckets: f.integer("buckets", 400, 1, 4000), Bars: maxBars}
		return run.Timeline(window), nil
	})
	route("/tasks", func(run *view.Run, _ *http.Request, f *form) (any, error) {
		return run.Tasks(f.query())
	})
	route("/tasks/{task}", func(run *view.Run, r *http.Request, _ *form) (any, error) {
		return run.Detail(r.Context(), taskNumber(r), maxOutput)
	})
	route("/results", func(run *view.Run, _ *http.Request, f *form) (any, error) {
		return run.Results(f.Get("metric"), maxPoints)
	})
	route("/efficiency", func(run *view.Run, _ *http.Request, _ *form) (any, error) {
		return run.Efficiency(maxItems), nil
	})
	route("/provenance", func(run *view.Run, _ *http.Request, _ *form) (any, error) {
		return run.Provenance(maxItems), nil
	})

	mux.HandleFunc("GET /api/runs/{run}/tasks/{task}/files/{path...}", s.serveFile)
	mux.Handle("POST /api/runs/{run}/cancel", jsonHandler(s.cancel))
	mux.Handle("POST /api/runs/{run}/plan-rerun", s.rerunHandler(s.cfg.PlanRerun))
	mux.Handle("POST /api/runs/{run}/rerun", s.rerunHandler(s.cfg.Rerun))
	mux.Handle("POST /api/runs/{run}/tasks/plan-cancel", s.cancelTasksHandler(s.cfg.PlanCancel))
	mux.Handle("POST /api/runs/{run}/tasks/cancel", s.cancelTasksHandler(s.cfg.CancelTasks))
	mux.Handle("POST /api/runs/{run}/tasks/plan-rerun", s.rerunTasksHandler(s.cfg.PlanRerun))
	mux.Handle("POST /api/runs/{run}/tasks/rerun", s.rerunTasksHandler(s.cfg.Rerun))
	return mux
}

// A jsonHandler replies with its result or its error as JSON.
type jsonHandler func(*http.Request) (any, error)

func (h jsonHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	began := time.Now()
	reply, err := h(r.WithContext(ctx))
	w.Header().Set("Server-Timing", fmt.Sprint("view;dur=", time.Since(began).Milliseconds())) // the page adapts its polling to this
	var data []byte
	if err == nil {
		data, err = Encode(reply)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(data) // the client notices a broken connection
}

func writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	switch {
	case errors.Is(err, view.ErrQuery), errors.Is(err, selector.ErrSyntax), errors.Is(err, selector.ErrUnknown):
		status = http.StatusBadRequest
	case errors.Is(err, record.ErrNoRun), errors.Is(err, fs.ErrNotExist):
		status = http.StatusNotFound
	case errors.Is(err, errConflict), errors.Is(err, record.ErrNotRunning):
		status = http.StatusConflict
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"error": err.Error(), "failures": hint.Of(err)}) // the client notices a broken connection
}

// A form parses the query of a URL. It records the first invalid value.
type form struct {
	url.Values
	err error
}

func (f *form) invalid(key, want string) {
	if f.err == nil {
		f.err = fmt.Errorf("%w: %s must be %s", view.ErrQuery, key, want)
	}
}

func (f *form) integer(key string, fallback, low, high int) int {
	if !f.Has(key) {
		return fallback
	}
	n, err := strconv.Atoi(f.Get(key))
	if err != nil || n < low || n > high {
		f.invalid(key, fmt.Sprintf("a whole number from %d to %d", low, high))
		return fallback
	}
	return n
}

func (f *form) seconds(key string) float64 {
	x, err := strconv.ParseFloat(f.Get(key), 64)
	if f.Has(key) && (err != nil || math.IsNaN(x)) {
		f.invalid(key, "a number of seconds")
		return 0
	}
	return x
}

func (f *form) query() view.Query {
	q := view.Query{
		State:      f.Get("state"),
		Site:       f.Get("site"),
		Params:     make(map[string]string),
		Failure:    f.integer("failure", 0, 0, math.MaxInt32),
		Text:       f.Get("text"),
		Selector:   f.Values["selector"],
		Sort:       f.Get("sort"),
		Descending: f.Get("order") == "desc",
		Offset:     f.integer("offset", 0, 0, math.MaxInt32),
		Limit:      f.integer("limit", 100, 0, 10_000),
	}
	for key := range f.Values {
		if name, ok := strings.CutPrefix(key, "param."); ok {
			q.Params[name] = f.Get(key)
		}
	}
	return q
}

// taskNumber returns the number in a request's path, or -1, which no task has.
func taskNumber(r *http.Request) int {
	number, err := strconv.Atoi(r.PathValue("task"))
	if err != nil {
		return -1
	}
	return number
}

// rasterTypes are the types of files that a browser may display. None of them can contain a script.
var rasterTypes = []string{"image/png", "image/jpeg", "image/gif", "image/webp", "image/bmp"}

// serveFile serves a result file. Its type is derived from its content, never from its name.
func (s *Server) serveFile(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()

	var file io.ReadSeekCloser
	err := s.withRun(ctx, r.PathValue("run"), 0, func(run *view.Run) (err error) {
		file, err = run.OpenFile(taskNumber(r), r.PathValue("path"))
		return err
	})
	if err != nil {
		writeError(w, err)
		return
	}
	defer file.Close()

	head := make([]byte, 512)
	n, _ := io.ReadFull(file, head) // a shorter file is not an error
	kind := http.DetectContentType(head[:n])
	disposition := "inline"
	if !slices.Contains(rasterTypes, kind) {
		kind = "application/octet-stream"
		disposition = "attachment"
	}

	w.Header().Set("Content-Type", kind)
	w.Header().Set("Content-Disposition", mime.FormatMediaType(disposition, map[string]string{"filename": path.Base(r.PathValue("path"))}))
	http.ServeContent(w, r, "", time.Time{}, file) // it seeks back to the start
}

// An actionReply names the run that an action has stopped.
type actionReply struct {
	Run string `json:"run"`
}

// cancel stops exactly the named run, and no later run of its sweep.
func (s *Server) cancel(r *http.Request) (any, error) {
	name := r.PathValue("run")
	if info, err := s.cfg.State.Run(name); err == nil && info.Name != "" {
		return nil, hint.Errorf(fmt.Errorf("%w: %s is a session", errConflict, name), "end it with zorilla down %s", info.Name)
	}
	launcher, err := control.OpenRun(s.cfg.State, name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), 2*control.RunTimeout)
	defer cancel()
	return actionReply{name}, launcher.Cancel(ctx, false)
}

// rerunHandler returns a handler that calls act for a sweep that has ended.
func (s *Server) rerunHandler(act RerunFunc) jsonHandler {
	return func(r *http.Request) (any, error) {
		var info record.RunInfo
		err := s.withRun(r.Context(), r.PathValue("run"), 0, func(run *view.Run) error {
			info = run.Info()
			if !run.Overview(0).CanRerun {
				return fmt.Errorf("%w: run %s has not ended, is not a sweep, or has lost its output directory", errConflict, info.Run)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}

		reply, err := act(r.Context(), info, RerunRequest{Outdated: Choice(r.URL.Query().Get("outdated"))})
		return reply.shortened(), err
	}
}

// shortened returns a reply of limited size.
func (reply RerunReply) shortened() RerunReply {
	reply.Messages = format.ShortenedFailures(reply.Messages, maxLine)
	reply.Tasks = reply.Tasks[:min(len(reply.Tasks), maxItems)]
	for i, line := range reply.Tasks {
		reply.Tasks[i] = format.Shortened(line, maxLine)
	}
	return reply
}
