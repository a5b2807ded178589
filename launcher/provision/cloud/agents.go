package cloud

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud/guest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Configure adds to a boot record what an agent on an instance needs. Its lease is the idle
// clock for a launcher that is away: an agent without work or results leaves then, and the
// instance follows.
func Configure(rec *boot.Record, site *sites.Site) {
	rec.Lease = min(rec.Lease, boot.Duration(cmp.Or(site.Cloud.Idle, defaultIdle)))
	if rec.Idle > 0 {
		rec.Idle = boot.Duration(core.Forever) // its instance has an idle clock
	}
	if rec.Role == wire.RolePilot {
		rec.HubsFile, rec.StopFile, rec.FinishFile = guest.HubsFile, guest.StopFile, guest.FinishFile
		rec.StopBefore = cmp.Or(rec.StopBefore, boot.Duration(defaultStopBefore))
	}
}

// Show puts what a site reports into its status.
func Show(c *record.SiteChanged, instances int, err error) {
	c.Wanted = max(instances, c.Up)
	switch {
	case c.Up > 0:
	case instances > 0:
		c.State, c.Error = record.SiteStarting, ""
	case err != nil:
		c.State, c.Error = record.SiteFailed, format.OneLine(err)
	default:
		c.State, c.Error = record.SiteStandby, ""
	}
}
