//go:build unix

package slurm

import (
	"context"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/control/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// Every field and every byte of a submission arrives unchanged.
func TestSubmissionIsExact(t *testing.T) {
	want := controltest.Filled[Submission](controltest.Awkward)
	api := control.NewAPI(control.Limits{MaxConns: 1, MaxRequest: maxRequest, Timeout: requestTimeout})
	submitRoute.Handle(api, func(_ context.Context, got Submission) (accepted, error) {
		if d := cmp.Diff(want, got, cmpopts.IgnoreUnexported(jobscript.Directive{})); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
		return accepted{}, nil
	})
	l := controltest.NewListener()
	server := api.Serve(l)
	defer func() { _ = server.Close() }()
	client := &Client{&control.Client{Dial: l.Dial}}
	if _, err := client.Submit(t.Context(), want); err != nil {
		t.Error(err)
	}
}

// openTestQueue opens a queue whose jobs print one piece of output and run until they are stopped.
// The returned channel receives a value for each job that is stopped.
func openTestQueue(t *testing.T) (*Queue, <-chan struct{}) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	stopped := make(chan struct{}, 1)
	q, err := Open(t.Context(), Config{
		Tell: t.Errorf,
		Info: func(context.Context) (runner.Info, error) { return runner.Info{}, nil },
		Run: func(_ context.Context, _ workload.Job, opts runner.Options, stop runner.Stopper) runner.Result {
			opts.Events(record.Event{Data: record.OutputWritten{Stream: record.Stderr, Data: []byte(controltest.Awkward)}})
			<-stop.Graceful
			stopped <- struct{}{}
			return runner.Result{Outcome: record.OutcomeInterrupted}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return q, stopped
}

func testSubmission(t *testing.T) Submission {
	script, _ := jobscript.Sbatch("true", nil)
	return Submission{Script: *script, Text: "true", Dir: t.TempDir()}
}

func TestJobOfSrunEndsWithIt(t *testing.T) {
	q, stopped := openTestQueue(t)
	ctx, die := context.WithCancel(t.Context())
	defer die()
	_, err := NewClient(q.Dir()).Run(ctx, testSubmission(t), func(piece record.OutputWritten) {
		if piece.Stream != record.Stderr || string(piece.Data) != controltest.Awkward {
			t.Errorf("output = %+v", piece)
		}
		die()
	})
	if ctx.Err() == nil {
		t.Fatalf("Run returned %v before any output", err)
	}
	<-stopped
	if err := q.Close(); err != nil {
		t.Error(err)
	}
}

// A queue that closes first sends the exit status of the cancelled job to the srun that waits for it.
func TestCloseAnswersSrun(t *testing.T) {
	q, _ := openTestQueue(t)
	closed := make(chan error, 1)
	exit, err := NewClient(q.Dir()).Run(t.Context(), testSubmission(t), func(record.OutputWritten) {
		go func() { closed <- q.Close() }()
	})
	if exit != 1 || err != nil {
		t.Fatalf("Run = %d, %v; want exit status 1", exit, err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
