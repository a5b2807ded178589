package daemon

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const testVersion = "v1"

type runFunc = func(context.Context, workload.Job, runner.Options, runner.Stopper) runner.Result

// A fakeSession runs each job by calling a function. After Stop, it ends when its jobs have ended and
// cleanupTime has passed.
type fakeSession struct {
	run  runFunc
	info runner.Info

	stopping chan struct{}
	stopOnce sync.Once
	now      bool // the argument of the first Stop
	jobs     sync.WaitGroup
	ended    chan struct{}
}

const cleanupTime = time.Minute

func (s *fakeSession) Info() runner.Info         { return s.info }
func (s *fakeSession) Stopping() <-chan struct{} { return s.stopping }

func (s *fakeSession) AskFiles(_ context.Context, q sitefiles.Query) (sitefiles.Reply, error) {
	return sitefiles.Reply{}, &sitefiles.SiteError{Err: errors.New(q.Site)}
}

func (s *fakeSession) RunJob(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) runner.Result {
	s.jobs.Add(1)
	defer s.jobs.Done()
	return s.run(ctx, job, opts, stop)
}

func (s *fakeSession) Stop(now bool) {
	s.stopOnce.Do(func() {
		s.now = now
		close(s.stopping)
		go func() {
			s.jobs.Wait()
			<-time.After(cleanupTime)
			close(s.ended)
		}()
	})
}

func (s *fakeSession) Wait() runner.Result {
	<-s.ended
	return runner.Result{Run: "session", Outcome: record.OutcomeOK}
}

// A testServer is a fake session with its server and a client, connected in memory.
type testServer struct {
	*fakeSession
	client *Client
	closed chan struct{} // closed when the server's process would exit
}

func startTestServer(t *testing.T, run runFunc) *testServer {
	l := controltest.NewListener(t)
	s := &testServer{
		fakeSession: &fakeSession{run: run, stopping: make(chan struct{}), ended: make(chan struct{})},
		client:      &Client{Name: "test", dir: t.TempDir(), control: &control.Client{Dial: l.Dial}},
		closed:      make(chan struct{}),
	}
	srv := startServer(s.fakeSession, testVersion, l)
	go func() {
		defer close(s.closed)
		srv.wait()
	}()
	t.Cleanup(func() {
		s.Stop(true)
		<-s.closed
	})
	return s
}

// submit runs a job in the background, and returns when it can make no more progress.
func (s *testServer) submit(ctx context.Context, opts runner.Options, stop runner.Stopper) <-chan runner.Result {
	done := make(chan runner.Result, 1)
	go func() { done <- s.client.Run(ctx, workload.Job{}, opts, stop) }()
	synctest.Wait()
	return done
}

// submitRaw sends a job without the client's handling of ctx. Cancelling ctx simulates that the command is
// killed.
func (s *testServer) submitRaw(ctx context.Context, job workload.Job, f control.Follower) (runner.Result, error) {
	encoded, err := encode(job)
	if err != nil {
		return runner.Result{}, err
	}
	end, err := submitRoute.Follow(ctx, s.client.control, submission{Job: encoded}, f)
	return end.decode(), err
}

var succeeded = runner.Result{Outcome: record.OutcomeOK}

func outputEvent(data []byte) record.Event {
	return record.Event{Run: "job", Data: record.OutputWritten{Stream: record.Stdout, Data: data}}
}

// Every field and every byte of a job, its output and its result arrives unchanged.
func TestJobIsExact(t *testing.T) {
	skip.UnlessUnix(t, "a directory whose name is not valid Unicode")
	synctest.Test(t, func(t *testing.T) {
		job := controltest.Filled[workload.Job](controltest.Awkward)
		job.Dir = filepath.Join(t.TempDir(), controltest.Awkward[:4])
		job.Project = nil  // Filled cannot set its private state
		job.Packages = nil // see TestPackagesComeFromTheCommand
		want := controltest.Filled[runner.Result](controltest.Awkward)
		want.Report.Workers[0].Exit = new(0)
		want.Err = errors.New(controltest.Awkward)
		output := bytes.Repeat([]byte(controltest.Awkward), 10_000)

		s := startTestServer(t, func(_ context.Context, got workload.Job, opts runner.Options, _ runner.Stopper) runner.Result {
			if d := cmp.Diff(job, got, cmpopts.IgnoreUnexported(jobscript.Directive{}, software.Options{})); d != "" {
				t.Errorf("job (-want +got):\n%s", d)
			}
			opts.Events(outputEvent(output))
			opts.Events(outputEvent([]byte("text")))
			return want
		})
		var printed []byte
		start := time.Now()
		got := s.client.Run(t.Context(), job, runner.Options{Version: testVersion, Events: func(e record.Event) {
			printed = append(printed, e.Data.(record.OutputWritten).Data...)
		}}, runner.Stopper{})

		sameText := cmp.Comparer(func(a, b error) bool { return a != nil && b != nil && a.Error() == b.Error() })
		if d := cmp.Diff(want, got, sameText); d != "" {
			t.Errorf("result (-want +got):\n%s", d)
		}
		if !bytes.Equal(printed, append(output, "text"...)) {
			t.Errorf("the output has changed; it has %d bytes", len(printed))
		}
		if d := time.Since(start); d != 0 {
			t.Errorf("the job waited for a timer of %v", d)
		}
	})
}

func TestInfoIsExact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startTestServer(t, nil)
		s.info = controltest.Filled[runner.Info](controltest.Awkward)
		got, err := s.client.Info(t.Context())
		if d := cmp.Diff(s.info, got); err != nil || d != "" {
			t.Errorf("%v (-want +got):\n%s", err, d)
		}
	})
}

// The first Ctrl-C stops a job gracefully. The second one, or the end of the context, stops it at once.
// The command still gets the result.
func TestStop(t *testing.T) {
	for _, second := range []string{"stop.Now", "context"} {
		t.Run(second, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stage := make(chan string, 2)
				s := startTestServer(t, func(_ context.Context, _ workload.Job, _ runner.Options, stop runner.Stopper) runner.Result {
					<-stop.Graceful
					stage <- "graceful"
					<-stop.Now
					stage <- "now"
					return runner.Result{Run: "job"}
				})
				wantStages := func(n int) {
					t.Helper()
					synctest.Wait()
					if len(stage) != n {
						t.Errorf("the job got %d stop requests, want %d", len(stage), n)
					}
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				graceful := make(chan struct{})
				now := make(chan struct{})
				done := s.submit(ctx, runner.Options{}, runner.Stopper{Graceful: graceful, Now: now})
				<-time.After(48 * time.Hour)
				wantStages(0)
				close(graceful)
				wantStages(1)
				if second == "context" {
					cancel()
				} else {
					close(now)
				}
				wantStages(2)
				if got := <-done; got.Run != "job" {
					t.Errorf("result = %+v, want the job's", got)
				}
			})
		})
	}
}

func TestCommandDies(t *testing.T) {
	for name, unlisted := range map[string]bool{"a listed job continues": false, "an unlisted job ends": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cancelled := make(chan bool, 1)
				s := startTestServer(t, func(ctx context.Context, _ workload.Job, opts runner.Options, _ runner.Stopper) runner.Result {
					for range 10 {
						opts.Events(outputEvent([]byte("x")))
						<-time.After(time.Hour)
					}
					cancelled <- ctx.Err() != nil
					return succeeded
				})
				ctx, die := context.WithCancel(t.Context())
				defer die()
				_, err := s.submitRaw(ctx, workload.Job{JobOptions: workload.JobOptions{Unlisted: unlisted}}, control.Follower{Event: func(record.Event) { die() }})
				if got := <-cancelled; got != unlisted || !errors.Is(err, context.Canceled) {
					t.Errorf("the job was cancelled: %v; the command got %v", got, err)
				}
			})
		})
	}
}

// printPieces returns a job that prints n pieces of output, and reports each on printed.
func printPieces(n int, printed chan<- struct{}) runFunc {
	return func(_ context.Context, _ workload.Job, opts runner.Options, _ runner.Stopper) runner.Result {
		for range n {
			opts.Events(outputEvent(make([]byte, 64<<10)))
			printed <- struct{}{}
		}
		return succeeded
	}
}

// A suspended command blocks its own job for any length of time, and loses no output.
func TestBackPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pieces = 20
		printed := make(chan struct{}, pieces)
		s := startTestServer(t, printPieces(pieces, printed))
		resume := make(chan struct{})
		received := 0
		done := s.submit(t.Context(), runner.Options{Events: func(record.Event) {
			<-resume
			received++
		}}, runner.Stopper{})
		<-time.After(48 * time.Hour)
		if n := len(printed); n > 2 {
			t.Errorf("the job printed %d pieces while the command read nothing", n)
		}
		if _, err := s.client.Info(t.Context()); err != nil {
			t.Errorf("another command: %v", err)
		}
		close(resume)
		if got := <-done; got.Outcome != record.OutcomeOK || received != pieces {
			t.Errorf("got %d of %d pieces, and the result %+v", received, pieces, got)
		}
	})
}

// A command that is suspended delays the end of the session only briefly.
func TestDownWithSuspendedCommand(t *testing.T) {
	for name, pieces := range map[string]int{"during the job": 20, "before the result": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startTestServer(t, printPieces(pieces, make(chan struct{}, pieces)))
				resume := make(chan struct{})
				done := s.submit(t.Context(), runner.Options{Events: func(record.Event) { <-resume }}, runner.Stopper{})
				start := time.Now()
				if _, err := s.client.Down(t.Context(), false); err != nil {
					t.Error(err)
				}
				<-s.closed
				if d := time.Since(start); d > cleanupTime+timeout {
					t.Errorf("the session ended after %v", d)
				}
				close(resume)
				if got := <-done; got.Exit != record.ExitSites || !errors.Is(got.Err, control.ErrDisconnected) {
					t.Errorf("the suspended command got %+v, want ErrHungUp", got)
				}
			})
		})
	}
}

// Down returns when the session is clean and its name is free. Running jobs get their last events.
func TestDownWithJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s *testServer
		s = startTestServer(t, func(_ context.Context, _ workload.Job, opts runner.Options, _ runner.Stopper) runner.Result {
			<-s.Stopping()
			<-time.After(2 * timeout)
			opts.Events(record.Event{Data: record.RunEnded{}})
			return runner.Result{Outcome: record.OutcomeInterrupted}
		})
		events := make(chan record.Event, 3)
		var jobs []<-chan runner.Result
		for range cap(events) {
			jobs = append(jobs, s.submit(t.Context(), runner.Options{Events: func(e record.Event) { events <- e }}, runner.Stopper{}))
		}

		// Ctrl-C only stops the first "zorilla down" from waiting. The cleanup continues.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.client.Down(ctx, true)
		synctest.Wait()
		if !errors.Is(err, context.DeadlineExceeded) || !s.now {
			t.Errorf("the interrupted Down = %v, with now = %v", err, s.now)
		}
		if end, err := s.client.Down(t.Context(), true); err != nil || end.Run != "session" {
			t.Errorf("Down = %+v, %v", end, err)
		}
		_, err = s.client.Info(t.Context())
		if _, ok := errors.AsType[*control.DialError](err); !ok {
			t.Errorf("Info after Down = %v, want a DialError", err)
		}
		for i, done := range jobs {
			if got := <-done; got.Outcome != record.OutcomeInterrupted {
				t.Errorf("job %d: %+v", i, got)
			}
		}
		if len(events) != cap(events) {
			t.Errorf("%d of %d jobs got their last event", len(events), cap(events))
		}
	})
}

// The session downloads no packages itself. It asks the command, and returns the command's error.
func TestPackagesComeFromTheCommand(t *testing.T) {
	t.Setenv("PATH", "") // Find would run the Python of this machine
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "requirements.txt"), []byte("six==1.16.0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := software.Find(software.Options{Command: []string{"python3"}, Dir: dir, Choice: "requirements.txt", Cache: filepath.Join(dir, "cache")})
	if err != nil || found == nil {
		t.Fatalf("software.Find = %v, %v", found, err)
	}
	synctest.Test(t, func(t *testing.T) {
		s := startTestServer(t, func(ctx context.Context, job workload.Job, _ runner.Options, _ runner.Stopper) runner.Result {
			_, err := job.Packages[0].Prepare(ctx, "linux_x86_64", []string{"tool"}, nil)
			return runner.Result{Err: err}
		})
		offline := errors.New("offline")
		prepare := func(_ context.Context, layer wire.Digest, platform string, lacks []string) error {
			if layer != found[0].Name || platform != "linux_x86_64" || !cmp.Equal(lacks, []string{"tool"}) {
				t.Errorf("asked for %s without %v", platform, lacks)
			}
			return offline
		}
		got, err := s.submitRaw(t.Context(), workload.Job{Packages: found}, control.Follower{PreparePackages: prepare})
		if err != nil || got.Err == nil || got.Err.Error() != offline.Error() {
			t.Errorf("got %v, %v; want the command's error as the job's", got.Err, err)
		}
	})
}

func TestRefusedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startTestServer(t, func(context.Context, workload.Job, runner.Options, runner.Stopper) runner.Result {
			t.Error("a refused job was run")
			return succeeded
		})
		got := s.client.Run(t.Context(), workload.Job{}, runner.Options{Version: "v2"}, runner.Stopper{})
		if got.Exit != record.ExitUsage || got.Err == nil {
			t.Errorf("a job of another version: %+v", got)
		}
		for _, job := range []string{"", "nonsense", "\xfc\x7f\xff\xff\xff"} {
			_, err := submitRoute.Follow(t.Context(), s.client.control, submission{Job: []byte(job)}, control.Follower{})
			if !control.HasCode(err, control.CodeBadRequest) {
				t.Errorf("the job %q: %v, want a bad request", job, err)
			}
		}
	})
}
