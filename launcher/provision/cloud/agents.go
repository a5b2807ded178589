package cloud

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Configure adapts the startup settings of a hub or pilot to a cloud instance. It shortens the lease to
// the site's idle timeout. If the launcher is disconnected for that long, a hub or pilot without work or
// results exits, and its instance then shuts down.
func Configure(rec *boot.Record, site *sites.Site) {
	rec.Rented = true
	rec.Lease = min(rec.Lease, boot.Duration(cmp.Or(site.Cloud.Idle, defaultIdle)))
	if rec.Idle > 0 {
		// Disable the pilot's idle timeout, because idle instances are released separately.
		rec.Idle = boot.Duration(core.Forever)
	}
	if rec.Role == wire.RolePilot {
		rec.HubsFile = bootstrap.HubsFile
		rec.StopFile = bootstrap.StopFile
		rec.FinishFile = bootstrap.FinishFile
		rec.StopBefore = cmp.Or(rec.StopBefore, boot.Duration(defaultStopBefore))
	}
}

// UpdateStatus updates the site status c from the instance count and the error that a [Renter] reported.
func UpdateStatus(c *record.SiteChanged, instances int, err error) {
	c.Wanted = max(instances, c.Up)
	switch {
	case c.Up > 0: // the site's pilots decide its state
	case instances > 0:
		c.State = record.SiteStarting
		c.SetFailures(nil)
	case err != nil:
		c.State = record.SiteFailed
		c.SetFailures(format.Flattened(gat.WithoutSite(c.Site, err)))
	default:
		c.State = record.SiteStandby
		c.SetFailures(nil)
	}
}
