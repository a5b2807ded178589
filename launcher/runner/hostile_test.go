package runner

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestWrongKinds has a hub send every kind of message on every kind of stream to the launcher.
func TestWrongKinds(t *testing.T) {
	t.Parallel()
	cfg := Config{State: filepath.Join(t.TempDir(), "state")}
	rec, err := createRecord(&cfg, record.Header{Run: string(session.NewID())}, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer rec.closeRecord(nil)
	r, err := newRunner(t.Context(), cfg, session.Pilots{}, rec, newJobTable())
	if err != nil {
		t.Fatal(err)
	}
	defer r.down()
	authority, err := ca.ParseAuthority(rec.keys.Authority)
	if err != nil {
		t.Fatal(err)
	}
	hub := hostile.Connect(t, authority, r.session.Endpoint, nil)
	served := hostile.Requests(t, hub, wire.RoleHub, r.session.NodeID(), nil)
	for _, kind := range []wire.StreamKind{wire.StreamOutput, wire.StreamVersions, wire.StreamManagerFiles} {
		if !slices.Contains(served, kind) {
			t.Errorf("the launcher serves the streams %v, and not %d", served, kind)
		}
	}
}
