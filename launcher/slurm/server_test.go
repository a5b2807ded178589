//go:build unix

package slurm

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// Every field and every byte of a submission arrives unchanged.
func TestSubmissionIsExact(t *testing.T) {
	want := controltest.Filled[Submission](controltest.Awkward)
	want.Script.Directives[0].Problem = "" // sbatch refuses such a script itself
	api := control.NewAPI(control.Limits{MaxConns: 1, MaxRequest: maxRequest, Timeout: requestTimeout})
	submitRoute.Handle(api, func(_ context.Context, got Submission) (accepted, error) {
		if d := cmp.Diff(want, got, cmpopts.IgnoreUnexported(jobscript.Directive{})); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
		return accepted{}, nil
	})
	l := controltest.NewListener(t)
	server := api.Serve(l)
	defer func() { _ = server.Close() }()
	client := &Client{&control.Client{Dial: l.Dial}}
	if _, err := client.Submit(t.Context(), want); err != nil {
		t.Error(err)
	}
}

type runFunc = func(context.Context, workload.FullSpec, frontend.Hooks) frontend.Result

// openTestQueue opens a queue that runs jobs by calling run, and a client that reaches it in memory.
// The caller closes the queue.
func openTestQueue(t *testing.T, run runFunc) (*Queue, *Client) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	l := controltest.NewListener(t)
	cfg := Config{
		Printf: t.Errorf,
		Info:   func(context.Context) (frontend.Info, error) { return frontend.Info{}, nil },
		Run:    run,
	}
	q, err := open(t.Context(), cfg, func(string) (net.Listener, error) { return l, nil })
	if err != nil {
		t.Fatal(err)
	}
	return q, &Client{&control.Client{Dial: l.Dial, Timeout: requestTimeout}}
}

func closeQueue(t *testing.T, q *Queue) {
	t.Helper()
	if err := q.Close(); err != nil {
		t.Error(err)
	}
}

func testSubmission(t *testing.T) Submission {
	script, _ := jobscript.Sbatch("true", nil)
	return Submission{Script: *script, Text: "true", Dir: t.TempDir()}
}

// The session gets a job no sooner than settleTime after sbatch. The job is RUNNING while its files are
// copied here, and scancel does not stop that. The timeout of requests does not apply to sbatch --wait.
func TestJobLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exited := make(chan frontend.Stopper)
		q, client := openTestQueue(t, func(_ context.Context, _ workload.FullSpec, hooks frontend.Hooks) frontend.Result {
			hooks.Events(record.Event{Data: record.WorkerChanged{State: record.WorkerGranted}})
			hooks.Events(record.Event{Data: record.WorkerChanged{State: record.WorkerRunning}})
			hooks.Events(record.Event{Data: record.WorkerChanged{State: record.WorkerExited, Exit: new(0)}})
			exited <- hooks.Stop
			<-time.After(2 * requestTimeout)
			return frontend.Result{Outcome: record.OutcomeOK}
		})
		defer closeQueue(t, q)
		start := time.Now()
		number, err := client.Submit(t.Context(), testSubmission(t))
		if err != nil {
			t.Fatal(err)
		}
		wantState := func(want State) {
			t.Helper()
			q.each([]int{number}, func(j *queuedJob) {
				if j.State != want {
					t.Errorf("job state = %s, want %s", j.State, want)
				}
			})
		}
		stop := <-exited
		if d := time.Since(start); d < settleTime {
			t.Errorf("the job's files were copied only %v after sbatch", d)
		}
		if err := client.Cancel(t.Context(), []int{number}); err != nil {
			t.Error(err)
		}
		wantState(Running)
		select {
		case <-stop.Graceful:
			t.Error("scancel interrupted the download of the job's files")
		default:
		}
		if exit, err := client.Wait(t.Context(), number); exit != 0 || err != nil {
			t.Errorf("Wait = %d, %v", exit, err)
		}
		wantState(Completed)
	})
}

// printUntilStopped is a job that prints every second until it is stopped.
func printUntilStopped(_ context.Context, _ workload.FullSpec, hooks frontend.Hooks) frontend.Result {
	for {
		hooks.Events(record.Event{Data: record.OutputWritten{Stream: record.Stderr, Data: []byte(controltest.Awkward)}})
		select {
		case <-hooks.Stop.Graceful:
			return frontend.Result{Outcome: record.OutcomeInterrupted}
		case <-time.After(time.Second):
		}
	}
}

func TestSrunDisconnectCancelsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, client := openTestQueue(t, printUntilStopped)
		defer closeQueue(t, q)
		ctx, disconnect := context.WithCancel(t.Context())
		defer disconnect()
		_, _ = client.Run(ctx, testSubmission(t), func(piece record.OutputWritten) {
			if piece.Stream != record.Stderr || string(piece.Data) != controltest.Awkward {
				t.Errorf("output = %+v", piece)
			}
			disconnect()
		})
		synctest.Wait()
		if left, _ := q.Drain(); left != 0 || ctx.Err() == nil {
			t.Errorf("%d jobs are left, want 0; srun received output: %v", left, ctx.Err() != nil)
		}
	})
}

// A queue that closes sends srun the exit status of its cancelled job, but does not wait long for an
// srun that is suspended.
func TestCloseWithSrun(t *testing.T) {
	for name, suspended := range map[string]bool{"reading": false, "suspended": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q, client := openTestQueue(t, printUntilStopped)
				closed := make(chan struct{})
				go func() {
					defer close(closed)
					<-time.After(time.Minute)
					start := time.Now()
					closeQueue(t, q)
					if d := time.Since(start); d > closingWriteTimeout {
						t.Errorf("Close took %v", d)
					}
				}()
				exit, err := client.Run(t.Context(), testSubmission(t), func(record.OutputWritten) {
					if suspended {
						<-closed
					}
				})
				<-closed
				if (suspended && !errors.Is(err, control.ErrDisconnected)) || (!suspended && (exit != 1 || err != nil)) {
					t.Errorf("Run = %d, %v", exit, err)
				}
			})
		})
	}
}
