package hint_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

func TestHintsSurviveWrapping(t *testing.T) {
	inner := hint.Errorf(fs.ErrNotExist, "try %d", 1)
	err := hint.Errorf(fmt.Errorf("context: %w", inner), "try %d", 2)
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%q does not wrap its cause", err)
	}
	failure := hint.Of(err).Text()
	hints := hint.Of(err).Hints()
	if failure != "context: "+fs.ErrNotExist.Error() || !slices.Equal(hints, []string{"try 1", "try 2"}) {
		t.Errorf("Of(%q) = %q, %q", err, failure, hints)
	}
}

func TestNothingToAdd(t *testing.T) {
	if err := hint.Errorf(nil, "unused"); err != nil {
		t.Errorf("Errorf(nil) = %q", err)
	}
	if got := hint.Add("message", ""); got != "message" {
		t.Errorf("an empty hint changed the message to %q", got)
	}
}
