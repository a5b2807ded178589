package provision

import (
	"cmp"
	"time"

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

// holdTimeout returns how long the scheduler may hold or reject pilots before the site fails.
func holdTimeout(site *sites.Site) time.Duration {
	return cmp.Or(site.QueueTimeout, sites.DefaultQueueTimeout)
}
