package provision

import (
	"cmp"
	"context"
	"hash/crc32"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/pace"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A siteHost is a host that the launcher is logged in to. The launcher starts agents (hubs and pilots)
// there, maintains connections to them, and cleans up after them.
type siteHost struct {
	*host.Host
	site       *Site
	maintainer maintainer

	upWithHub      bool            // the site counts as up once this host's hub has joined
	instanceCtx    context.Context // is cancelled when a cloud instance is released; nil for other hosts
	shared         *sharedDir      // on a head node, the site's shared directory; nil if there is none
	sharedReplaced func()          // is called when files in the shared directory that batch jobs need have been lost

	// The following settings for pilots are set before the host's first pilot starts.
	pilotHubs     []string      // the addresses at which pilots join; see [siteHost.hubsForPilots]
	besideHub     bool          // pilots join at the socket of this host's hub instead
	pilotToken    wire.Token    // the token with which pilots join at pilotHubs
	pilotWalltime time.Duration // the remaining lifetime of a rented host
	maxHeld       int64         // see [boot.Record.MaxHeld]
	bulk          bool          // pilots listen on sockets for bulk data that bypasses the hub
	isCollector   bool          // see [siteHost.startCollector]

	// The site's mutex guards the following fields.
	hub          wire.NodeID     // node ID of the hub on this host; zero until the hub has joined
	hubAddresses []string        // where pilots on other hosts dial the hub, as HOST:PORT
	agents       int             // the number of hubs and pilots that were started on this host
	pilots       int             // the number of pilots that were started on this host
	hasPilot     bool            // a pilot has started or is about to start on this host, so its cores count towards the site's capacity
	direct       map[string]bool // the sockets of pilots to which the launcher has a direct connection for bulk data
	pace         pace.Pace       // of the replacements for the host's pilots
	searched     chan struct{}   // see [siteHost.lastSearch]
	losses       losses
	filesExpired bool // the last hub or pilot to exit had a good reason to remove the session's files

	restoring       *semaphore.Weighted // held while the host is prepared again
	joinedAtRestore int                 // how many pilots of the site had joined when this host was last prepared again
	sinceRestore    *sleep.Watcher      // reports the sleeps since the files were last restored; nil if they never were

	startedHub  atomic.Bool  // the launcher has begun to start or adopt a hub
	triedOldHub atomic.Bool  // the launcher has tried to adopt a previous launcher's hub
	bridges     atomic.Int32 // the number of bridge processes on the host that each carry one bulk data stream
}

func newSiteHost(s *Site, h *host.Host, m maintainer) *siteHost {
	return &siteHost{Host: h, site: s, maintainer: m, restoring: semaphore.NewWeighted(1)}
}

// A maintainer starts agents on a host on which the pilot binary has been installed, and checks, repairs and shuts down
// that host.
type maintainer interface {
	// start submits spec as a run of the pilot binary with args, and sends its output to the named file of the session.
	start(ctx context.Context, h *siteHost, spec gat.JobSpec, output string, args ...string) ([]gat.JobID, error)

	// output returns the first maxOutput bytes of such a file.
	output(ctx context.Context, h *siteHost, name string) ([]byte, error)

	// equipped reports whether the session's directory and the pilot binary exist.
	equipped(ctx context.Context, h *siteHost) (bool, error)

	// restore prepares the host again if the directory or the binary is gone.
	restore(ctx context.Context, h *siteHost) error

	// remove ends the session's processes on the host and removes its directory, unless that has undelivered results.
	remove(ctx context.Context, h *siteHost) (host.Cleaned, error)

	// results reports whether a directory of undelivered results may exist, and whether a launcher may download some.
	results(ctx context.Context, h *siteHost, dir host.Dir) (exists, attachable bool)
}

// life returns a context that ends when the host's hubs and pilots no longer need to be monitored.
func (h *siteHost) life() context.Context { return cmp.Or(h.instanceCtx, h.site.owner.life) }

// hubsForPilots returns the addresses at which the host's pilots join. If there are none, the launcher dials the pilots.
func (h *siteHost) hubsForPilots() []string {
	if h.besideHub {
		return []string{"unix:" + path.Join(h.Dir().Path(), h.hubSocket())}
	}
	return h.pilotHubs
}

// hubSocket returns the name of the socket of the host's hub. Hosts may share the session's directory, so the socket of
// a collector includes the host's name.
func (h *siteHost) hubSocket() string {
	if h.isCollector {
		return h.site.fileName("hub-%08x.sock", crc32.ChecksumIEEE([]byte(h.Behind)))
	}
	return h.site.fileName("hub.sock")
}

// hubsFile returns the path of the file in the shared directory in which the hub publishes its addresses.
func (h *siteHost) hubsFile() string {
	return path.Join(h.shared.Dir().Path(), h.site.fileName(hubsName))
}

func (h *siteHost) pilotSocket(number int) string { return h.site.fileName("pilot-%d.sock", number) }

// prepare registers the host for the cleanup, creates the session's directory and uploads the pilot. The
// argument head is the login host that h is behind, or nil if h is the login host.
func (h *siteHost) prepare(ctx context.Context, head *siteHost) error {
	s := h.site
	s.addHost(h)
	if head == nil {
		s.status.set(record.SiteProbing)
	}

	h.Cache = s.config.Cache.Dir
	err := s.installer.Probe(ctx, h.Host, s.config.Scratch)
	if err == nil {
		s.noteHost(h.Hostname)
		err = s.installer.CanPlace(ctx, h.Host)
	}
	if err == nil {
		err = s.installer.PrepareCache(h.Host, s.status.warn)
	}
	if err == nil {
		if head != nil {
			h.useHub(ctx, head)
		}
		err = s.installer.Upload(ctx, h.Host, s.config.Cache.On())
	}

	if err != nil {
		s.installer.SkipSurvey()
		return err
	}
	return s.installer.HasPaths(ctx, h.Host)
}

// useHub makes the hub of the login host listen for this host, which then downloads the pilot binary and
// joins there. Without such a hub, the launcher connects to the host's pilots itself.
func (h *siteHost) useHub(ctx context.Context, head *siteHost) {
	s := h.site
	if head.hubID().IsZero() || h.From == "" {
		return
	}

	address, err := head.listen(ctx, wire.Listen{Host: h.From})
	if err != nil {
		s.log.Info("the hub cannot listen", "address", h.From, "error", err)
		return
	}

	h.pilotHubs = []string{"tcp:" + address}
	h.pilotToken = head.pilotToken
	head.addHubAddresses(address)
	if h.Platform == head.Platform {
		h.Hub = host.Program{Hubs: []string{address}, Name: path.Join(s.cfg.BinaryName, h.Platform)}
	}
}

// clean removes the session's processes and files from the host and updates the run's resource ledger. It
// returns a description of each item that remains.
func (h *siteHost) clean(ctx context.Context) (left []string, err error) {
	s := h.site
	cleaned, err := h.maintainer.remove(ctx, h)
	if err == nil && len(cleaned.Left) == 0 {
		var shared host.Cleaned
		shared, err = h.cleanShared(ctx)
		cleaned.Add(shared)
	}
	if err != nil || len(cleaned.Left) > 0 {
		return cleaned.Left, err
	}

	for _, dir := range cleaned.Kept {
		if err := h.noteKept(ctx, dir); err != nil {
			return nil, err
		}
	}
	gone := s.ledger.open(h.Behind, func(m record.Resource) bool { return m.Leftover() && !m.Kind.IsJob() })
	gone = slices.DeleteFunc(gone, func(m record.Resource) bool {
		if m.HasResults() {
			dir, _ := host.ResultsDir(m.Details.Path)
			exists, _ := h.maintainer.results(ctx, h, dir)
			return exists
		}
		isKept := m.Kind == record.KindDir && slices.Contains(cleaned.Kept, m.Details.Path)
		return isKept || m.Kind == record.KindResults
	})
	return nil, s.ledger.removeAll(gone, "removed at the end of the run")
}

// processes returns the IDs of the hub and pilot processes that the run's resource ledger lists for the
// host.
func (h *siteHost) processes() (ids []gat.JobID) {
	ledger := h.site.ledger
	for _, m := range ledger.open(h.Behind, func(m record.Resource) bool { return m.Details.Job != "" }) {
		ids = append(ids, gat.JobID(m.Details.Job))
	}
	return ids
}
