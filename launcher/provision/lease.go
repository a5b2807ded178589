package provision

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Terms of the default lease at hosts and clusters.
const (
	minHostLease = 4 * 24 * time.Hour // covers a long weekend
	queueMargin  = 24 * time.Hour     // is added to the wall time, because a job may have to wait for its start
)

// DefaultHostLease returns the default lease at hosts and clusters, for workers with the given time limit.
func DefaultHostLease(walltime time.Duration) time.Duration {
	return min(max(minHostLease, walltime+queueMargin), wire.MaxTime)
}

// LeaseAt returns how long workers at a site continue to run without the launcher. The arguments lease and hostLease are
// the fields of [Config].
func LeaseAt(site *sites.Site, lease, hostLease time.Duration) time.Duration {
	if site.Lease > 0 {
		return site.Lease
	}

	traits := TraitsOf(site)
	isHostOrCluster := traits.Remote && !traits.Paid
	if hostLease == 0 || !isHostOrCluster {
		return lease
	}
	return max(hostLease, DefaultHostLease(site.Walltime))
}

func (c *Config) leaseAt(site *sites.Site) time.Duration { return LeaseAt(site, c.Lease, c.HostLease) }

// agentLeaseAt returns how long hubs, idle pilots and their files last at a site without the launcher.
func (c *Config) agentLeaseAt(site *sites.Site) time.Duration {
	return min(c.leaseAt(site), c.AgentLease)
}

// dirLeaseAt returns how long a session's directory lasts on a host without agents. None runs on the head node of a cluster
// without a hub, whose jobs may need the directory after hours in the queue. See TestClusterWithoutHubOutlastsQueue.
func (c *Config) dirLeaseAt(site *sites.Site) time.Duration {
	if site.NoHub && site.Kind.Queue != "" {
		return c.leaseAt(site)
	}
	return c.agentLeaseAt(site)
}

// HubLifetime returns how long the administrator's policy lets the site's hub run. It returns zero if there is no limit,
// or no hub has started.
func (s *Site) HubLifetime() time.Duration { return time.Duration(s.hubLifetime.Load()) }

// maxOutageAt returns how long the launcher waits for a site that has work. The site may continue for longer.
func (c *Config) maxOutageAt(site *sites.Site) time.Duration { return min(c.leaseAt(site), c.Lease) }
