package cloud

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	removalTimeout  = iaas.Lag + 2*time.Minute // timeout for removing all resources; large instances take minutes to terminate
	removalFailures = 5                        // the removal gives up after this many consecutive failures to list the resources
)

// A removal is the state of removing cloud resources until the provider confirms that they are gone.
type removal struct {
	filter iaas.Filter
	choose func(iaas.Listing) []iaas.Resource // selects the resources to remove; nil means all

	// recent holds the resources that are known to exist but may be too new to be listed. Until an entry's
	// deadline, its absence from a listing does not prove that it is gone.
	recent  map[string]recentResource
	removed map[string]iaas.Resource
}

type recentResource struct {
	iaas.Resource
	until time.Time // until this time, on this machine's clock, the provider may not list the resource yet
}

func (c *Client) removeAll(ctx context.Context, w *removal) error {
	ctx, cancel := timing.WithTimeout(ctx, removalTimeout)
	defer cancel()
	w.filter.All = true
	w.removed = make(map[string]iaas.Resource)
	poll := backoff.Policy{First: 250 * time.Millisecond, Max: 10 * time.Second}

	for wait, failures := poll.First, 0; ; wait = poll.Next(wait) {
		l, listErr := call(ctx, c, iaas.Cloud.List, w.filter)
		failures++
		if listErr == nil {
			failures = 0
		} else {
			l = iaas.Listing{} // the listing failed, but the resources that are known to exist are still removed
		}

		left := w.remaining(l)
		if len(left) == 0 && listErr == nil {
			return nil
		}

		err := cmp.Or(listErr, c.removeRound(ctx, w, left))
		if gat.ClassOf(err) == gat.Denied || failures >= removalFailures || !backoff.Sleep(ctx, wait) {
			return cmp.Or(err, fmt.Errorf("the provider has not confirmed the removal of %s", Describe(left)))
		}
	}
}

// remaining returns the resources that still have to be removed.
func (r *removal) remaining(l iaas.Listing) (left []iaas.Resource) {
	if r.choose != nil && !l.Now.IsZero() {
		l.Resources = r.choose(l)
	}

	listed := make(map[string]bool)
	for _, t := range l.Resources {
		listed[t.ID] = true
		if t.State == iaas.Gone || t.Kind != iaas.KindInstance {
			delete(r.recent, t.ID) // an instance counts as gone only once it is listed as terminated
		}
		if t.State != iaas.Gone {
			left = append(left, t)
		}
	}

	for id, t := range r.recent {
		if !listed[id] && (l.Now.IsZero() || time.Now().Before(t.until)) {
			left = append(left, t.Resource)
		}
	}
	return left
}

// removeRound removes the resources that can be removed now. Disks and firewalls must wait until the
// instances are gone. A provider removes a firewall only when no instance uses it, and starts no instance
// without it. Removing the firewall therefore also rules out instances that no listing shows yet.
func (c *Client) removeRound(ctx context.Context, w *removal, left []iaas.Resource) (failed error) {
	running := slices.ContainsFunc(left, func(t iaas.Resource) bool { return t.Kind == iaas.KindInstance })
	for _, kind := range []iaas.Kind{iaas.KindFleet, iaas.KindInstance, iaas.KindTemplate, iaas.KindDisk, iaas.KindFirewall} {
		resources := slices.DeleteFunc(slices.Clone(left), func(t iaas.Resource) bool { return t.Kind != kind || t.State == iaas.Ending })
		inUse := running && (kind == iaas.KindDisk || kind == iaas.KindFirewall)
		if len(resources) == 0 || inUse {
			continue
		}
		batchSize := 1 // remove one resource per call, so that an error identifies the resource
		if kind == iaas.KindInstance {
			batchSize = 500
		}
		for part := range slices.Chunk(resources, batchSize) {
			if err := c.remove(ctx, part); err != nil {
				failed = cmp.Or(failed, err)
				continue
			}
			for _, t := range part {
				w.removed[t.ID] = t
				if kind != iaas.KindInstance {
					delete(w.recent, t.ID)
				}
			}
		}
	}
	return failed
}

// Describe counts the resources of each kind for a message, such as "1 firewall, 2 instances".
func Describe(resources []iaas.Resource) string {
	counts := make(map[iaas.Kind]int)
	for _, t := range resources {
		counts[t.Kind]++
	}
	var texts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		texts = append(texts, fmt.Sprintf("%d %s", counts[kind], format.Plural(counts[kind], string(kind))))
	}
	return strings.Join(texts, ", ")
}

// keysDir returns the directory in which a run stores the SSH keys for the instances of a site.
func keysDir(run *record.Dir, site string) string { return filepath.Join(run.Path, "keys-"+site) }

// Clean removes all resources of a run at the client's site, and verifies that they are gone.
func (c *Client) Clean(ctx context.Context, run *record.Dir) error {
	c.expectAccountOf(run)
	return c.clean(ctx, run, nil)
}

// expectAccountOf makes further calls fail unless the credentials belong to the account that the run has used.
func (c *Client) expectAccountOf(run *record.Dir) {
	c.Close() // force a new login, which checks the account
	for _, m := range run.Ledger.All() {
		if m.Site == c.target.Site {
			c.account = cmp.Or(c.account, m.Details.Account)
		}
	}
}

func (c *Client) clean(ctx context.Context, run *record.Dir, onListing func(iaas.Listing) []iaas.Resource) error {
	w := &removal{filter: iaas.Filter{Run: run.Name, Site: c.target.Site}, choose: onListing, recent: make(map[string]recentResource)}
	for _, m := range run.Ledger.Open() {
		if m.Site == c.target.Site && m.Kind == record.KindRented {
			w.recent[m.Details.ID] = recentResource{iaas.Resource{Kind: iaas.Kind(m.Details.Name), ID: m.Details.ID}, time.Now().Add(min(iaas.Lag, iaas.Lag-time.Since(m.Time)))}
		}
	}
	err := c.removeAll(ctx, w)
	// Record partial progress, so that a retry need not wait for these resources to be listed.
	for _, m := range run.Ledger.Open() {
		if t, ok := w.removed[m.Details.ID]; err != nil && ok && t.Kind != iaas.KindInstance {
			err = errors.Join(err, run.Ledger.Remove(m.Seq, "removed"))
		}
	}
	return errors.Join(err, disk.Remove(keysDir(run, c.target.Site)))
}

// Reap removes the resources that are past their lifetime, regardless of their owner. It returns the
// removed resources and the remaining ones, which may belong to a colleague who shares the account.
func (c *Client) Reap(ctx context.Context) (removed, others []iaas.Resource, err error) {
	w := &removal{choose: func(l iaas.Listing) (expired []iaas.Resource) {
		resources := slices.DeleteFunc(l.Resources, func(t iaas.Resource) bool { return t.State == iaas.Gone })
		over := func(t iaas.Resource) bool { return !t.Expires.IsZero() && l.Now.After(t.Expires) }
		others = nil
		for _, t := range resources {
			inUse := t.Kind == iaas.KindFirewall && slices.ContainsFunc(resources, func(o iaas.Resource) bool { return o.Run == t.Run && o.Site == t.Site && !over(o) })
			if over(t) && !inUse {
				expired = append(expired, t)
			} else {
				others = append(others, t)
			}
		}
		return expired
	}}
	err = c.removeAll(ctx, w)
	return slices.Collect(maps.Values(w.removed)), others, err
}
