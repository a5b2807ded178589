package batch

import (
	"cmp"
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

const (
	factsTTL            = 15 * time.Minute // how long submissions use a site's cached Facts
	emptyFactsTTL       = time.Minute      // how long empty Facts are cached after a probe timeout
	defaultProbeTimeout = 15 * time.Second // see Dialect.ProbeTimeout
)

// Describe queries the scheduler for its queues. It does not use the cache.
func (l *login) Describe(ctx context.Context) (gat.QueueInfo, error) {
	facts, err := l.probe(ctx)
	if err != nil {
		return gat.QueueInfo{}, err
	}
	return facts.Info, nil
}

// cachedFacts returns the cached description of the site's scheduler, and queries the scheduler if the
// cache has expired. Concurrent callers share one query. If the query times out, cachedFacts returns empty
// Facts and no error.
func (l *login) cachedFacts(ctx context.Context) (*Facts, error) {
	short, cancel := context.WithTimeout(ctx, cmp.Or(l.d.ProbeTimeout, defaultProbeTimeout))
	defer cancel()
	facts, err := l.sharedProbe(short)
	if err == nil || short.Err() == nil || ctx.Err() != nil {
		return facts, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.factsAt = time.Now().Add(emptyFactsTTL - factsTTL)
	l.facts = &Facts{}
	return l.facts, nil
}

func (l *login) sharedProbe(ctx context.Context) (*Facts, error) {
	for {
		l.mu.Lock()
		if l.facts != nil && time.Since(l.factsAt) < factsTTL {
			defer l.mu.Unlock()
			return l.facts, nil
		}

		wait := l.probing
		if wait == nil {
			wait = make(chan struct{})
			l.probing = wait
			l.mu.Unlock()
			facts, err := l.probe(ctx)
			l.mu.Lock()
			l.probing = nil
			close(wait)
			l.mu.Unlock()
			return facts, err
		}

		l.mu.Unlock()
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (l *login) probe(ctx context.Context) (*Facts, error) {
	const op = "describe"
	if l.d.Probe == "" {
		return &Facts{Info: gat.QueueInfo{Scheduler: l.d.Title}}, nil
	}
	out, err := l.query(ctx, op, l.d.Probe)
	if err != nil {
		return nil, err
	}
	facts, err := l.d.Facts(out)
	if err != nil {
		return nil, l.d.transient(op, err)
	}
	facts.Info.Scheduler = l.d.Title
	l.mu.Lock()
	l.facts = facts
	l.factsAt = time.Now()
	l.mu.Unlock()
	return facts, nil
}

// MaxNodeNames is the maximum number of compute node names in a site's description.
const MaxNodeNames = 16

// Sections splits a script's output at its heading lines "== NAME", and returns the non-empty lines under
// each NAME.
func Sections(out string) map[string][]string {
	all := make(map[string][]string)
	name := ""
	for _, line := range lines(out) {
		if n, ok := cutPrefix(line, "== "); ok {
			name = n
			if all[name] == nil {
				all[name] = []string{}
			}
			continue
		}
		if line != "" {
			all[name] = append(all[name], line)
		}
	}
	return all
}
