package guest

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Run returns even if the launcher has brought the pilot into a state in which it does not leave.
func TestUnresponsivePilotIsKilled(t *testing.T) {
	// This test is not parallel, because a concurrent fork could keep the script open for writing.
	program := filepath.Join(t.TempDir(), "pilot")
	script := "#!/bin/sh\ntrap '' TERM\necho '{\"Joined\":{}}'\nexec sleep 3600\n"
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	reason, err := Run(ctx, Config{
		Invitation: ca.Invitation{Session: "abcdefgh", Hubs: []string{"127.0.0.1:1"}},
		Program:    program,
		Events:     func(Event) { leave() },
	})
	if reason.Code != wire.ReasonSignal || err != nil {
		t.Errorf("got %v and %v, want a signal", reason, err)
	}
}
