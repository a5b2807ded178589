package provision

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// hubNice is the nice value of hub processes, which gives them the lowest CPU priority.
const hubNice = 19

// bootRecord returns the settings that all hubs, or all pilots, of a site start with. The caller
// adds addresses, paths and a token.
func (c *Config) bootRecord(r *sites.PilotRequest, role wire.Role) boot.Record {
	site := r.Site
	rec := c.Boot
	rec.Role = role
	rec.Session = c.Session
	rec.Site = site.Name
	rec.Verbose = c.Verbose

	rec.Slots = r.Slots
	rec.Cores = r.Cores
	rec.GPUs = r.GPUs
	rec.Memory = r.Memory
	rec.Disk = site.Disk
	if r.OffersAllCores {
		rec.Cores = 0 // the pilot offers all cores that the scheduler grants
	}

	rec.Idle = boot.Duration(c.Idle)
	if c.Stay {
		rec.Idle = boot.Duration(core.Forever)
	}
	rec.Lease = boot.Duration(c.agentLeaseAt(site))
	rec.NodeTimeout = boot.Duration(cmp.Or(site.NodeTimeout, c.agentLeaseAt(site)))
	rec.Alone = boot.Duration(c.leaseAt(site))

	if site.Cache.On() {
		rec.Cache = site.Cache.Bytes
		rec.CacheDir = cacheDir(site)
	}

	if role == wire.RolePilot { // a hub outlives the wall time of pilots
		rec.StopBefore = boot.Duration(r.StopBefore)
		rec.Walltime = boot.Duration(site.Walltime)
		rec.Setup = site.Setup
		rec.SetupAt = site.SetupAt
		rec.GPUModel = r.GPUModel
		rec.Sandbox = site.Sandbox
		rec.Overlayfs = site.Overlayfs
		rec.WritableData = site.WritableData
		rec.NoProjectMount = site.NoProjectMount
	} else {
		// A hub runs no workers.
		rec.Programs = nil
		rec.JobNetwork = false
		rec.Nice = hubNice
		rec.HubCPU = uint32(site.HubCPU)
		rec.HubBandwidth = uint64(site.HubBandwidth)
		if r.PublicPort != 0 {
			rec.Program = c.BinaryName
		}
	}

	kindOf(site).configure(&rec, c, site)
	return rec
}
