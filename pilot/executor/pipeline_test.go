package executor

import (
	"context"
	"errors"
	"strings"
	"testing"
)

var errStage = errors.New("stage failed")

// A recorder makes stages that log when they run and when they are undone.
type recorder struct{ log []string }

func (r *recorder) stage(name string, kinds launchKind, err error) stage {
	return stage{kinds, func(_ context.Context, _ *workerSettings, l *launch) (func(), error) {
		r.log = append(r.log, name)
		l.onExit(func(*outcome) { r.log = append(r.log, "exit-"+name) })
		return func() { r.log = append(r.log, "undo-"+name) }, err
	}}
}

func (r *recorder) want(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(r.log, " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPipelineOrder(t *testing.T) {
	var r recorder
	p := pipeline{
		r.stage("a", kindWorker|kindShell, nil),
		r.stage("sweep", kindSweep, nil),
		{kindWorker, func(context.Context, *workerSettings, *launch) (func(), error) { return nil, nil }},
		r.stage("b", kindWorker, nil),
	}
	l := &launch{enclosure: enclosure{kind: kindWorker}}
	undo, err := p.prepare(t.Context(), new(workerSettings), l)
	if err != nil {
		t.Fatal(err)
	}
	r.want(t, "a b")
	l.runExitHooks(new(outcome))
	undo.run()
	r.want(t, "a b exit-a exit-b undo-b undo-a")
}

func TestPipelineFailsHalfway(t *testing.T) {
	var r recorder
	p := pipeline{
		r.stage("a", kindWorker, nil),
		r.stage("b", kindWorker, nil),
		r.stage("fails", kindWorker, errStage),
		r.stage("never", kindWorker, nil),
	}
	undo, err := p.prepare(t.Context(), new(workerSettings), &launch{enclosure: enclosure{kind: kindWorker}})
	if !errors.Is(err, errStage) {
		t.Errorf("got %v, want the stage's error", err)
	}
	undo.run() // must do nothing more
	r.want(t, "a b fails undo-fails undo-b undo-a")
}
