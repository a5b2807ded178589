package packages

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// assumedPlatform is the platform of a remote site until a pilot there has reported its own.
const assumedPlatform = "manylinux_2_28_x86_64"

// platformTimeout limits the wait for the first pilot of a site whose platform is unknown.
const platformTimeout = 10 * time.Second

// platformOf returns the platform that is expected at a site.
func platformOf(site *sites.Site) string {
	if !provision.IsRemote(site) {
		return software.LocalPlatform()
	}
	return cmp.Or(provision.KnownPlatform(site), assumedPlatform)
}

// LearnPlatforms asks a pilot of each site for its platform, if that is unknown and the site installs packages.
// Packages are then not resolved and downloaded a second time for an assumed platform.
func LearnPlatforms(ctx context.Context, job *workload.Job, list []*sites.Site, supply *session.Supply, node transport.Opener) {
	ctx, cancel := timing.WithTimeout(ctx, platformTimeout)
	defer cancel()

	var asking sync.WaitGroup
	for _, site := range list {
		installs := job.AllowsSite(site.Name) && len(job.Packages.UsedAt(site.Name).ToInstall()) > 0
		if installs && isAssumed(site) {
			asking.Go(func() { learnPlatform(ctx, site, supply, node) })
		}
	}
	asking.Wait()
}

// isAssumed reports whether the platform of a site is only assumed.
func isAssumed(site *sites.Site) bool {
	return provision.IsRemote(site) && provision.KnownPlatform(site) == ""
}

// learnPlatform records the platform of a site's first pilot. It does not wait for a scheduler or a cloud to start
// one, because the packages are better downloaded in that time.
func learnPlatform(ctx context.Context, site *sites.Site, supply *session.Supply, node transport.Opener) {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	traits := provision.TraitsOf(site)
	startsSlowly := traits.Scheduler != "" || traits.Paid || traits.Deferred
	if startsSlowly {
		stop()
	}

	pilot, ok := supply.AwaitPilot(waiting, site.Name)
	if !ok {
		return
	}

	if platform, err := askPlatform(ctx, node, pilot.ID); err == nil {
		provision.NotePlatform(site, platform)
	}
}

// askPlatform returns the platform that a pilot reports.
func askPlatform(ctx context.Context, node transport.Opener, pilot wire.NodeID) (string, error) {
	platform, err := transport.Call[string](ctx, node, pilot, wire.StreamPlatform, new(struct{}))
	if err != nil {
		return "", err
	}
	if software.DescribePlatform(*platform) == "" {
		return "", fmt.Errorf("%w: unknown platform", wire.ErrInvalid)
	}
	return *platform, nil
}
