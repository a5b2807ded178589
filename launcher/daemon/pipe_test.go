package daemon

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// A pipe that fails in the command must not look complete to the session.
func TestOnlyCompletePipeEnds(t *testing.T) {
	for end, want := range map[error]error{io.EOF: nil, io.ErrNoProgress: errPipeLost} {
		path := filepath.Join(t.TempDir(), "pipe")
		stop, err := offerPipe(io.MultiReader(strings.NewReader("data"), iotest.ErrReader(end)), path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(stop)
		pipe, err := dialPipe(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}

		got, err := io.ReadAll(pipe)
		pipe.Close()
		if string(got) != "data" || !errors.Is(err, want) {
			t.Errorf("a pipe that ends with %v: got %q, %v; want its data, %v", end, got, err, want)
		}
	}
}
