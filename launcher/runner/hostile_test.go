package runner

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestWrongKinds has a hub send every kind of message on every kind of stream to the launcher.
func TestWrongKinds(t *testing.T) {
	s := newSession(Config{State: filepath.Join(t.TempDir(), "state")})
	s.OneJob = true
	s.Keys = &record.Keys{Epoch: 1} // the test needs the session's CA
	if err := s.Open(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	defer s.closeRecord()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	defer s.close()
	authority, err := ca.ParseAuthority(s.Keys.Authority)
	if err != nil {
		t.Fatal(err)
	}
	hub := hostile.Connect(t, authority, s.Endpoint, nil)
	served := hostile.Requests(t, hub, s.Endpoint.ID(), nil)
	for _, kind := range []wire.StreamKind{wire.StreamOutput, wire.StreamVersions, wire.StreamStock} {
		if !slices.Contains(served, kind) {
			t.Errorf("the launcher serves the streams %v, and not %d", served, kind)
		}
	}
}
