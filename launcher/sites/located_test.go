package sites_test

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The place of a key replaces the general advice to look it up, also after errors.Join with nil.
func TestLocatedJoinedError(t *testing.T) {
	t.Parallel()
	request := sites.PilotRequest{Site: &sites.Site{File: "sites.toml", Keys: map[string]int{"account": 9}}}
	refusal := &gat.Error{Op: gat.OpSubmit, Err: errors.New("no project"), Key: "account"}
	got := request.Located(errors.Join(refusal, nil))
	if e, ok := errors.AsType[*gat.Error](got); !ok || e.Key != "" || e.Hint == "" {
		t.Errorf("Located returns %v, want the place as a hint in place of the key", got)
	}
}
