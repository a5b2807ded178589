package packages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// Each file set may need a resolver run and downloads, so the requests of a site are limited.
const (
	maxSiteSets = 32          // distinct sets of one layer that are built for one site
	retrySetIn  = time.Minute // time for which the error of a failed set is returned without another attempt
)

var errTooManySets = errors.New("the hosts of this site have requested too many variants of the packages")

// A setCache holds a job's packages as file sets for pilots to fetch. There is one set for each layer, platform
// and list of missing items. It is safe for concurrent use.
type setCache struct {
	mu     sync.Mutex
	builds map[string]*setBuild
	counts map[siteLayer]int // number of builds that each site has added
}

type siteLayer struct {
	site  string
	layer wire.Digest
}

// A setBuild is the result of building one set.
type setBuild struct {
	mu    sync.Mutex // held while the set is built
	set   staging.Name
	err   error
	ended time.Time // zero until there is a result
}

// get returns the set that a node of a site requests. It calls build unless an earlier request has a result.
// Only requests for the same set wait for each other.
func (c *setCache) get(ctx context.Context, site string, want *wire.PackagesWanted, build func() (staging.Name, error)) (staging.Name, error) {
	b, err := c.buildFor(site, want)
	if err != nil {
		return staging.Name{}, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	valid := b.err == nil || time.Since(b.ended) < retrySetIn
	if !b.ended.IsZero() && valid {
		return b.set, b.err
	}

	set, err := build()
	if err == nil || ctx.Err() == nil { // the cancellation of one request must not fail the next
		b.set = set
		b.err = err
		b.ended = time.Now()
	}
	return set, err
}

// buildFor returns the entry for a request, and adds it if necessary.
func (c *setCache) buildFor(site string, want *wire.PackagesWanted) (*setBuild, error) {
	key := fmt.Sprintf("%v %q %q", want.Layer, want.Platform, slices.Sorted(slices.Values(want.Lacks)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.builds == nil {
		c.builds = make(map[string]*setBuild)
		c.counts = make(map[siteLayer]int)
	}

	if c.builds[key] == nil {
		if c.counts[siteLayer{site, want.Layer}] == maxSiteSets {
			return nil, errTooManySets
		}
		c.counts[siteLayer{site, want.Layer}]++
		c.builds[key] = new(setBuild)
	}
	return c.builds[key], nil
}
