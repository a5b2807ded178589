package packages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/staging"
)

// Config has the dependencies of a [Server].
type Config struct {
	Job   *workload.Job
	Sites []*sites.Site // the sites as of the job's submission
	Sized []wire.Digest // the layers whose size the user has seen; see [Describe]

	Digests func() *staging.DigestCache // opens the cache of file digests, for one file set
	Offer   func(*staging.Set)          // lets the job's pilots fetch a file set
	Emit    func(record.EventData)
}

// A Server prepares the layers of one job, and offers them to pilots and hubs as file sets. It is safe for concurrent
// use.
type Server struct {
	cfg     Config
	sets    setCache
	emitted format.Once // the warnings, the notes, and the names of the layers whose size has been reported

	mu     sync.Mutex
	served map[string][]hub.Packages             // by site: the sets that its pilots have received
	notes  map[staging.Name]record.PackagesFound // emitted when a pilot first requests the set
}

// NewServer returns a Server that has not prepared any layer yet.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg, served: make(map[string][]hub.Packages), notes: make(map[staging.Name]record.PackagesFound)}
	for _, name := range cfg.Sized {
		s.emitted.First(name.String())
	}
	return s
}

// Prepare prepares the layers for the expected platforms, so that errors appear early and the packages are on this
// machine when the first pilot requests them. It returns an error only if they fail for all sites.
func (s *Server) Prepare(ctx context.Context) error {
	type key struct {
		layer    wire.Digest
		platform string
	}
	results := make(map[key]error)
	var errs []error
	usable := false

	for _, site := range s.cfg.Sites {
		if !s.cfg.Job.AllowsSite(site.Name) {
			continue
		}

		var failed error
		for _, layer := range s.cfg.Job.Packages.UsedAt(site.Name).ToInstall() {
			k := key{layer.Name, platformOf(site)}
			if _, tried := results[k]; !tried {
				_, err := s.prepareLayer(ctx, layer, k.platform, nil)
				results[k] = err
				if mayFitAnyway(site, err) {
					delete(results, k)
				} else if err != nil && layer.Image != "" {
					errs = append(errs, fmt.Errorf("image %w", err))
				} else if err != nil {
					errs = append(errs, fmt.Errorf("packages: %w", err))
				}
			}

			failed = results[k]
			if failed != nil {
				break // the site is unusable, so do not download its other layers
			}
		}

		unusable := failed != nil && ctx.Err() == nil
		if unusable && provision.KnownPlatform(site) != "" {
			// Forget the platform, which may be out of date. No pilot would ever correct it, because none starts.
			provision.NotePlatform(site, "")
		}
		usable = usable || failed == nil
	}

	if !usable && len(errs) > 0 {
		return errors.Join(errs...)
	}
	for _, err := range errs { // only warn, because other sites can still run workers
		s.cfg.Emit(record.ErrorWarning("", format.Flattened(err).Err()))
	}
	return nil
}

// mayFitAnyway reports whether err says only that an image does not fit the platform that is assumed for a site.
// The site's hosts may have another platform.
func mayFitAnyway(site *sites.Site, err error) bool {
	_, mismatch := errors.AsType[*image.PlatformError](err)
	return mismatch && isAssumed(site)
}

// prepareLayer calls [software.Layer.Prepare], and emits the size of the layer and its warnings once for the job.
func (s *Server) prepareLayer(ctx context.Context, layer *software.Layer, platform string, lacks []string) (*software.Set, error) {
	set, err := layer.Prepare(ctx, platform, lacks, func(doing string) {
		s.cfg.Emit(stepEvent(layer, "", doing))
	})
	if err != nil {
		return nil, err
	}

	if !layer.IsFallback() && s.emitted.First(layer.Name.String()) {
		s.cfg.Emit(foundEvent(layer, set))
	}
	for _, text := range set.Warnings {
		if s.emitted.First(text) {
			s.cfg.Emit(record.Warned{Text: text})
		}
	}
	return set, nil
}

// stepEvent returns the event for a step in the preparation of a layer, or in its installation at a site. The site
// may be empty.
func stepEvent(layer *software.Layer, site, step string) record.EventData {
	if layer.Image == "" {
		return record.PackagesFound{From: layer.From, Step: step, Site: site}
	}
	if site == "" {
		return record.Noted{Text: fmt.Sprintf("%s: %s", layer, step)}
	}
	return record.Noted{Site: site, Code: record.NoteRoutine, Text: fmt.Sprintf("%s the %s", step, layer)}
}

// foundEvent returns the event that reports the size of a prepared layer.
func foundEvent(layer *software.Layer, set *software.Set) record.EventData {
	if layer.Image == "" {
		return record.PackagesFound{From: layer.From, Bytes: set.Bytes}
	}
	found := record.ImageFound{Name: layer.From, Kind: layer.Image, Digest: set.Digest}
	if !layer.AtSite() && set.Digest != "" {
		found.Bytes = set.Bytes
	}
	return found
}

// maxHubSets is the maximum number of served sets that a hub gets.
const maxHubSets = 16

// ForPilot returns the name of the file set with the packages that a pilot of the site requests. It builds and offers
// the set on the first request.
func (s *Server) ForPilot(ctx context.Context, site string, want *wire.PackagesWanted) (staging.Name, error) {
	set, err := s.set(ctx, site, want)
	if err != nil {
		return staging.Name{}, err
	}

	s.mu.Lock()
	found := s.notes[set]
	same := func(old hub.Packages) bool { return old.Wanted.Same(want) }
	if list := s.served[site]; len(list) < maxHubSets && !slices.ContainsFunc(list, same) {
		s.served[site] = append(list, hub.Packages{Wanted: *want, Set: set})
	}
	s.mu.Unlock()

	if found.Note != "" && s.emitted.First(found.Note) {
		found.Site = site
		s.cfg.Emit(found)
	}
	return set, nil
}

// ForHub returns the sets that the pilots of a site have requested. For a layer that no pilot has requested yet, it
// assumes that the site's hosts are like the hub's.
func (s *Server) ForHub(ctx context.Context, site string, q *hub.Query) ([]hub.Packages, error) {
	s.mu.Lock()
	list := slices.Clone(s.served[site])
	s.mu.Unlock()

	var guesses []wire.PackagesWanted
	for _, layer := range s.cfg.Job.Packages.UsedAt(site).ToInstall() {
		guesses = append(guesses, wire.PackagesWanted{Layer: layer.Name, Platform: q.Platform})
	}
	// The setup commands may provide these items, but that is not known until a pilot runs.
	guesses = append(guesses, q.Fallbacks...)
	if q.Platform == "" {
		list = nil
		guesses = s.likelyFallbacks(site, q.Fallbacks)
	}

	for _, want := range guesses {
		if slices.ContainsFunc(list, func(p hub.Packages) bool { return p.Wanted.Layer == want.Layer }) {
			continue
		}
		if s.isCostlyGuess(ctx, site, &want, maxDoubtfulBytes) {
			continue
		}

		set, err := s.set(ctx, site, &want)
		if err != nil && len(want.Lacks) > 0 {
			continue // the site's compute hosts may not need the fallback
		}
		if err != nil {
			return nil, err
		}
		list = append(list, hub.Packages{Wanted: want, Set: set})
	}
	return list, nil
}

// maxDoubtfulBytes is the largest size of installed programs that a hub gets although the site's hosts may have their own.
const maxDoubtfulBytes = 10 << 20

// isCostlyGuess reports whether a hub asks for more than limit bytes of installed programs that the site's setup or the
// job itself may provide. Those are sent only when a pilot lacks them.
func (s *Server) isCostlyGuess(ctx context.Context, site string, want *wire.PackagesWanted, limit int64) bool {
	layers := s.cfg.Job.Packages.UsedAt(site)
	layer := layers.Fallbacks().Named(want.Layer)
	if layer == nil || len(layer.Needs.Installed) == 0 {
		return false
	}
	hasSetup := func(other *sites.Site) bool { return other.Name == site && len(other.Setup) > 0 }
	mayBeProvided := layer.Needs.Lenient || len(layers.ToInstall()) > 0 || slices.ContainsFunc(s.cfg.Sites, hasSetup)
	if !mayBeProvided {
		return false
	}
	set, err := s.prepareLayer(ctx, layer, want.Platform, want.Lacks)
	return err != nil || set.Bytes > limit
}

// likelyFallbacks returns those of a hub's guesses that are worth sending before a pilot has requested them. The site must
// have a queue, and neither its setup commands nor the job itself may provide the missing items.
func (s *Server) likelyFallbacks(site string, guesses []wire.PackagesWanted) []wire.PackagesWanted {
	layers := s.cfg.Job.Packages.UsedAt(site)
	isPlainCluster := func(other *sites.Site) bool {
		return other.Name == site && len(other.Setup) == 0 && provision.TraitsOf(other).MayQueue
	}
	if !slices.ContainsFunc(s.cfg.Sites, isPlainCluster) || len(layers.ToInstall()) > 0 {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(guesses), func(want wire.PackagesWanted) bool {
		layer := layers.Fallbacks().Named(want.Layer)
		return layer == nil || layer.Needs.Lenient
	})
}

// set returns the name of the file set that a node of the site requests.
func (s *Server) set(ctx context.Context, site string, want *wire.PackagesWanted) (staging.Name, error) {
	layer := s.cfg.Job.Packages.UsedAt(site).Named(want.Layer)
	if layer == nil {
		return staging.Name{}, errors.New("the job has no such packages for this site")
	}
	return s.sets.get(ctx, site, want, func() (staging.Name, error) { return s.build(ctx, layer, want) })
}

// build prepares a layer for the host that a request describes, and offers the files to pilots.
func (s *Server) build(ctx context.Context, layer *software.Layer, want *wire.PackagesWanted) (staging.Name, error) {
	made, err := s.prepareLayer(ctx, layer, want.Platform, want.Lacks)
	if err != nil {
		return staging.Name{}, err
	}
	if made.Unfit != "" {
		return staging.Name{}, errors.New(made.Unfit)
	}

	files := make([]staging.Input, len(made.Files))
	for i, f := range made.Files {
		files[i] = staging.Input{Src: f.Src, Dst: f.Dst}
	}
	doing := "reading packages"
	if layer.Image != "" {
		doing = "reading the image"
	}

	step := progress.Start(ctx, doing, 0)
	set, err := staging.Build(ctx, files, staging.BuildOptions{Digests: s.cfg.Digests(), Progress: step.Add})
	step.End()
	if err != nil {
		return staging.Name{}, err
	}

	s.mu.Lock()
	s.notes[set.Name()] = record.PackagesFound{From: layer.From, Note: made.Note}
	s.mu.Unlock()

	s.cfg.Offer(set.Set)
	return set.Name(), nil
}
