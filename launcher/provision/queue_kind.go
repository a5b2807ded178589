package provision

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// queueKind is the kind of site that has a batch scheduler and a head node that the launcher logs in to. It sizes
// pilots in queue_kind_size.go, and describes its plan in queue_kind_plan.go. Its driver is [queueDriver].
type queueKind struct{}

func (queueKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:       true,
		Shell:        true,
		Scheduler:    site.Kind.Queue,
		MayQueue:     true,
		Hub:          !site.NoHub,
		HubFromStart: !site.NoHub && site.After == 0,
		Managed:      true,
		Deferred:     site.After > 0,
	}
}

// configure lets the hub serve the pilot binary.
func (queueKind) configure(rec *boot.Record, cfg *Config, _ *sites.Site) {
	if rec.Role == wire.RoleHub {
		rec.Program = cfg.BinaryName
	}
}

func (queueKind) newDriver(s *Site) driver { return newQueueDriver(s) }

// sharedNone is the value of the site setting "shared" that means the compute nodes share no directory
// with the head node.
const sharedNone = "none"

// sharedDir returns the shared directory that the sites file names, or "".
func sharedDir(site *sites.Site) string {
	if site.Shared == sharedNone {
		return ""
	}
	return site.Shared
}

// StartsFromHome reports whether a site's pilots start from the home directory, unless the scratch
// directory is on a network file system. They do if other users may see the job script and the site names
// no shared directory, because the join token must then be in a private file.
func StartsFromHome(site *sites.Site) bool { return site.Kind.PublicScripts && site.Shared == "" }

// readableSpoolWarning returns the warning for a site whose nodes show the pilots' join token to other users.
func readableSpoolWarning(site string) string {
	return hint.Add("other users of a compute node can read the token in a pilot's job script, and join the run with it",
		"if the nodes share a directory with the head node, such as your home directory, add "+sites.SetFlag(site, "shared", "DIR"))
}

// holdTimeout returns how long the scheduler may hold or reject pilots before the site fails.
func holdTimeout(site *sites.Site) time.Duration {
	return cmp.Or(site.QueueTimeout, sites.DefaultQueueTimeout)
}
