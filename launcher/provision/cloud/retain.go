package cloud

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// errRetained is the reason why a site with undelivered results is not cleaned.
var errRetained = errors.New("instances with undelivered results are still running")

// Spare makes [Renter.Finish] leave all instances running if the site still has a head. Use it if they may have results
// that the ledger does not list.
func (renter *Renter) Spare() { renter.spared.Store(true) }

// isSpared reports whether [Renter.Spare] applies. The renter must have a planner.
func (renter *Renter) isSpared() (spared bool) {
	renter.locked(func(time.Time) { spared = renter.spared.Load() && renter.plan.Head() != "" })
	return spared
}

// retained returns the IDs of the instances for which the ledger lists undelivered results. Their own idle timers do not
// expire while the results are on their disks.
func (renter *Renter) retained() map[string]bool {
	ids := make(map[string]bool)
	for _, x := range renter.instances {
		if slices.ContainsFunc(renter.Run.Ledger.OpenOn(renter.config.Name, x.ID), record.Resource.HasResults) {
			ids[x.ID] = true
		}
	}
	return ids
}

// removeExcept removes the site's resources, except the retained instances, their fleets, the firewall and the keys.
// The provider's listing may show that a retained instance has ended. It is then deleted from renter.instances too.
func (renter *Renter) removeExcept(ctx context.Context, retained map[string]bool) {
	orders := make(map[int]bool)
	for id := range retained {
		orders[renter.instances[id].order.Number] = true
	}
	remains := func(t iaas.Resource) bool {
		if t.Kind == iaas.KindInstance {
			return retained[t.ID]
		}
		return t.Kind != iaas.KindFleet || orders[t.Order]
	}

	renter.release(ctx, slices.DeleteFunc(slices.Collect(maps.Keys(renter.instances)), func(id string) bool { return retained[id] }))
	renter.failed(renter.client.removeAll(ctx, &removal{
		filter: iaas.Filter{Run: renter.Run.Name, Site: renter.config.Name},
		choose: func(l iaas.Listing) []iaas.Resource {
			renter.listed(l)
			return slices.DeleteFunc(l.Resources, remains)
		},
	}))

	renter.recordEnded()
}

// leaveRunning ends the run's use of the retained instances, and prints their cost. Their logins remain open until
// [Renter.Close], so that the caller can ask their hubs and pilots to leave.
func (renter *Renter) leaveRunning(retained map[string]bool) {
	most := renter.finalCost()
	for _, m := range renter.Run.Ledger.Open() {
		isOnInstance := m.Site == renter.config.Name && m.Host != ""
		isHub := m.Kind == record.KindHub && retained[m.Host] // the next launcher finds the hub's instance by this entry
		if isOnInstance && !m.HasResults() && !isHub {
			renter.failed(renter.Run.Ledger.Remove(m.Seq, "ends with its instance"))
		}
	}

	for _, id := range slices.Sorted(maps.Keys(renter.instances)) {
		order := renter.instances[id].order
		text := fmt.Sprintf("instance %s keeps running for %v an hour, because it has results that were not downloaded; they are lost on %s, when its lifetime ends; the run costs at most %v at this site",
			id, order.Hourly(), format.Deadline(time.Now().Add(renter.remainingLifetime(order))), most)
		renter.warn(hint.Add(text, fmt.Sprintf("zorilla attach %[1]s downloads them, and zorilla gc %[1]s deletes them; both terminate the instance", renter.Run.Name)))
	}
}

// Head returns the ID of the instance that runs the site's hub, or "" if there is none.
func (renter *Renter) Head() (id string) {
	renter.locked(func(time.Time) { id = renter.hub.instance })
	return id
}

// Instances returns the instances that a run still has at the client's site, by ID.
func (c *Client) Instances(ctx context.Context, run *record.Dir) (map[string]iaas.Resource, error) {
	c.expectAccountOf(run)
	l, err := callWithRetry(ctx, c, iaas.Cloud.List, iaas.Filter{Run: run.Name, Site: c.target.Site})

	running := make(map[string]iaas.Resource)
	for _, t := range l.Resources {
		if t.Kind == iaas.KindInstance && t.State != iaas.Ending && t.State != iaas.Gone {
			running[t.ID] = t
		}
	}
	return running, err
}
