package agent

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestMessageCounts(t *testing.T) {
	t.Parallel()
	var sent messageCounts
	for range 3 {
		sent.count(&wire.Ping{})
	}
	sent.count(&wire.ExchangeReply{})
	var got map[string]int
	if err := json.Unmarshal([]byte(sent.String()), &got); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(map[string]int{"ping": 3, "exchangereply": 1}, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// A peer is logged once per reason, however often it repeats the violation.
func TestViolationIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	a := New(system.Real{}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	peer := func(b byte) wire.Peer { return wire.Peer{ID: wire.NodeID{b}} }
	for range 3 {
		a.logViolation(core.Misbehaved{Peer: peer(1), Reason: "flooding"})
	}
	a.logViolation(core.Misbehaved{Peer: peer(1), Reason: "forgery"})
	for i := range 255 {
		a.logViolation(core.Misbehaved{Peer: peer(byte(i)), Reason: "flooding"})
	}
	if n := strings.Count(log.String(), "peer=01000000"); n != 2 {
		t.Errorf("a peer with two reasons was logged %d times, want 2:\n%s", n, &log)
	}
	if len(a.loggedViolations) > maxLoggedViolations {
		t.Errorf("the agent remembers %d violations, want at most maxBlamed", len(a.loggedViolations))
	}
}
