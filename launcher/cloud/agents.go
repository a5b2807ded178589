package cloud

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/launcher/cloud/guest"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/pilot/bootrecord"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Configure adds to a boot record what an agent on an instance needs. Its lease is the idle
// clock for a launcher that is away: an agent without work or results leaves then, and the
// instance follows.
func Configure(boot *bootrecord.Record, site *sites.Site) {
	boot.Lease = min(boot.Lease, bootrecord.Duration(cmp.Or(site.Cloud.Idle, defaultIdle)))
	if boot.ManyJobs {
		boot.Idle = bootrecord.Duration(core.Forever) // its instance has an idle clock
	}
	if boot.Role == "pilot" {
		boot.HubsFile, boot.StopFile, boot.FinishFile = guest.HubsFile, guest.StopFile, guest.FinishFile
		boot.StopBefore = cmp.Or(boot.StopBefore, bootrecord.Duration(defaultStopBefore))
	}
}

// Show puts what a site reports into its status.
func Show(c *runs.SiteChanged, instances int, err error) {
	switch c.Wanted = max(instances, c.Up); {
	case c.Up > 0:
	case instances > 0:
		c.State, c.Error = "starting", ""
	case err != nil:
		c.State, c.Error = "failed", words.OneLine(err)
	default:
		c.State, c.Error = "standby", ""
	}
}
