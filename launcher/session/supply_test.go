package session

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// While a site's last pilot joins, the supply must always count it as either expected or running.
// Otherwise the job would be ended for lack of pilots.
func TestJoiningPilotIsAlwaysCounted(t *testing.T) {
	t.Parallel()
	u := newSupply(Pilots{}, func(wire.JobID) {})
	r := &slowSource{counting: make(chan struct{}), more: true}
	u.add(r)
	want := u.Demand(wire.JobID{1}, sites.Wanted{Workers: 1, Min: 1}, wire.Requirements{})
	want.Open()

	counted := make(chan struct{})
	go func() {
		defer close(counted)
		u.peerUp(wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "here", Offer: wire.Offer{Slots: 1, Cores: 1}})
	}()
	room := func() int {
		u.mu.Lock()
		defer u.mu.Unlock()
		return want.room()
	}
	for late := time.Now().Add(10 * time.Second); room() == 0; <-time.After(time.Millisecond) {
		if time.Now().After(late) {
			t.Error("the supply does not count the pilot before it notifies the site")
			break
		}
	}
	close(r.counting)
	<-counted
	if u.gaveUp() {
		t.Error("the job was ended for lack of pilots")
	}
}

// slowSource is a site whose PilotUp blocks until the test closes counting.
type slowSource struct {
	source
	counting chan struct{}
	more     bool
}

func (r *slowSource) Name() string    { return "here" }
func (r *slowSource) MayGrow() bool   { return r.more }
func (r *slowSource) Paid() bool      { return false }
func (r *slowSource) Nudge()          {}
func (r *slowSource) MaxWorkers() int { return 0 }
func (r *slowSource) Failure() error  { return nil }
func (r *slowSource) PilotUp(wire.Peer) {
	<-r.counting
	r.more = false
}
