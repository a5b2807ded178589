package runner

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Losses are added up for each site, and reported once.
func TestLossesAreAddedUp(t *testing.T) {
	var got []record.Warned
	n := &lossNotices{emit: func(e record.EventData) { got = append(got, e.(record.Warned)) }}
	for _, site := range []string{"a", "b", "a"} {
		n.add(core.ResultsLost{Site: site, Count: 21, Reason: wire.Reason{Code: wire.ReasonKilled}})
	}
	n.report()
	n.report()

	if len(got) != 2 || !strings.Contains(got[0].Text, "42") || !strings.Contains(got[1].Text, "21") {
		t.Errorf("got %+v, want 42 at site a and 21 at site b", got)
	}
}
