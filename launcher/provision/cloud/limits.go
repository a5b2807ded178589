package cloud

import (
	"cmp"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Scratch returns the bytes of scratch space on each instance of a site.
func (a *Account) Scratch(site *sites.Site) int64 {
	return cmp.Or(site.Disk, max(defaultScratch, 2*a.Job.Disk))
}

// Limits is [budget.Planner.Limits]. It does not block.
func (renter *Renter) Limits(id string) (limits budget.Limits, ok bool) {
	renter.locked(func(time.Time) {
		if renter.plan != nil {
			limits, ok = renter.plan.Limits(id)
		}
	})
	return limits, ok
}

// sealed records the final traffic of an instance, and warns if its quota has broken connections of programs.
func (renter *Renter) sealed(x *instance, sent bootstrap.Traffic) {
	renter.locked(func(time.Time) { renter.plan.Sealed(x.ID, sent.Out, sent.Inner) })
	if sent.Rejected {
		text := fmt.Sprintf("instance %s has rejected outgoing connections, because only a quarter of its traffic quota of %s may go to other hosts, such as S3",
			x.ID, bytesize.Format(x.order.Traffic))
		renter.warn(hint.Add(text, "raise the quota with "+sites.SetFlag(renter.config.Name, "traffic", "SIZE")))
	}
}
