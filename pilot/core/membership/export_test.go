package membership

import "github.com/zorilla-grid/zorilla/overlay/wire"

// ForgeEvent appends an event to the replica's log, as a hostile pilot could.
func (r *Replica) ForgeEvent(e wire.MembershipEvent) {
	r.log = append(r.log, []wire.MembershipEvent{e})
	r.tip = tip{r.tip.have + 1, chain(r.tip.hash, &e)}
}
