package executor

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// pipeStream is an in-memory stream.
type pipeStream struct{ net.Conn }

func (s pipeStream) CloseWrite() error { return nil }

// A job is dropped during a download, and then fetched again. The cleanup of the first download must not
// remove the files of the second.
func TestRefetchAfterDrop(t *testing.T) {
	t.Parallel()
	src := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(src, []byte("some input"), 0o600); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "input"}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	id := wire.JobID{1}
	var origin staging.Library
	origin.Add(id, set)
	store, err := staging.OpenStore(filepath.Join(t.TempDir(), "store"), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	asked := make(chan struct{}, 10)
	answer := make(chan struct{})
	library := new(staging.Library)
	s := &fileSets{store: store, library: library, log: slog.New(slog.DiscardHandler),
		source: func(wire.JobID) wire.NodeID { return wire.NodeID{} },
		open: func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
			asked <- struct{}{}
			select {
			case <-answer:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			ours, theirs := net.Pipe()
			go staging.Serve(t.Context(), pipeStream{theirs}, origin.Lookup)
			return pipeStream{ours}, nil
		}}
	want := core.Fetch{Job: id, Root: set.Root(), From: []wire.NodeID{{1}}, Times: set.Name().Times}

	first := s.expect(t.Context(), want)
	ended := make(chan error, 1)
	go func() { ended <- first() }()
	<-asked
	remove := s.drop(id)
	if remove == nil {
		t.Fatal("drop returned no cleanup function during a fetch")
	}
	second := s.expect(t.Context(), want)
	again := make(chan error, 1)
	go func() { again <- second() }()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the fetch of a dropped job ended with %v", err)
	}
	if _, err := s.inputsOf(id, set.Name()); err == nil {
		t.Error("a dropped job has files")
	}
	select {
	case <-asked:
		t.Error("the second fetch began before the first was cleaned up")
	default:
	}
	close(answer)
	remove()
	if err := <-again; err != nil {
		t.Fatalf("second fetch: %v", err)
	}
	if _, err := s.inputsOf(id, set.Name()); err != nil {
		t.Error("the job has no files after the second fetch")
	}
	if _, err := library.Lookup(id); err != nil {
		t.Errorf("the files are not served: %v", err)
	}
	if _, err := s.inputsOf(wire.JobID{2}, set.Name()); err == nil {
		t.Error("another job has the files")
	}
	if store.Used() == 0 {
		t.Error("the store is empty")
	}
	s.drop(id)()
	if _, err := library.Lookup(id); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("dropped files are served: %v", err)
	}
	if store.Used() != 0 {
		t.Errorf("%d bytes of a dropped job remain in the store", store.Used())
	}
	if s.drop(id) != nil {
		t.Error("the second drop returned a cleanup function")
	}
}
