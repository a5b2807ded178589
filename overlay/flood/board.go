package flood

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of a Board.
const (
	MaxOpen   = 1024 // maximum number of jobs whose advert is stored
	MaxOwn    = 256  // maximum number of stored adverts from one primary
	MaxClosed = 1024 // maximum number of ended jobs that are remembered; the oldest are evicted
)

// Board holds the newest advert of every job that a node knows to be open, and a record (tombstone) of each job
// that has ended. The zero Board is empty.
type Board struct {
	entries []boardEntry // adverts of the running jobs, oldest job first
	closed  []tombstone  // jobs that have ended; a ring buffer once it is full
	oldest  int          // index of the oldest entry in the closed field, once that ring buffer is full
	order   uint64       // the highest Advert.Order seen or assigned; it orders jobs by age
}

type boardEntry struct {
	ad      *wire.Advert
	expires mono.Instant
}

// A tombstone records that a job's primary has announced the job's end. It includes the primary, so that a node
// cannot close another node's job.
type tombstone struct {
	job     wire.JobID
	primary wire.NodeID
}

// Post stores a job's advert, and reports whether it is new and should be forwarded. An advert that is not renewed
// within its job's lease expires.
func (b *Board) Post(now mono.Instant, ad *wire.Advert) bool {
	b.order = max(b.order, ad.Order)
	if !b.IsNew(ad) {
		return false
	}

	p := boardEntry{ad, now.Add(ad.Lease)}
	if i := b.index(ad.Job); i >= 0 {
		b.entries = slices.Delete(b.entries, i, i+1)
	} else if len(b.entries) >= MaxOpen || b.countByPrimary(ad.Primary) >= MaxOwn {
		return false
	}

	i, _ := slices.BinarySearchFunc(b.entries, p, func(x, y boardEntry) int { return compareAge(x.ad, y.ad) })
	b.entries = slices.Insert(b.entries, i, p)
	return true
}

// IsNew reports whether ad is newer than the stored advert of its job. It returns false if the job has ended.
func (b *Board) IsNew(ad *wire.Advert) bool {
	if b.Closed(ad.Job, ad.Primary) {
		return false
	}
	old := b.Advert(ad.Job)
	if old == nil {
		return true
	}

	managed := old.Mandate != nil || ad.Mandate != nil
	if managed && (old.Primary != ad.Primary || old.Order != ad.Order) {
		return true // a manager takes the job over, or returns it to the launcher
	}
	return cmp.Or(cmp.Compare(ad.Epoch, old.Epoch), cmp.Compare(ad.Seq, old.Seq)) > 0
}

// compareAge orders two adverts by the age of their jobs. It returns a negative number if a's job is older.
func compareAge(a, b *wire.Advert) int {
	return cmp.Or(cmp.Compare(a.Order, b.Order), a.Job.Compare(b.Job))
}

// Close records that a job has ended, and removes its advert. Close returns false if the end was already recorded.
func (b *Board) Close(job wire.JobID, primary wire.NodeID) bool {
	if b.Closed(job, primary) {
		return false
	}
	b.Withdraw(job, primary)
	if len(b.closed) < MaxClosed {
		b.closed = append(b.closed, tombstone{job, primary})
	} else {
		b.closed[b.oldest] = tombstone{job, primary}
		b.oldest = (b.oldest + 1) % MaxClosed
	}
	return true
}

// Withdraw removes a job's advert, if it came from primary.
func (b *Board) Withdraw(job wire.JobID, primary wire.NodeID) {
	if i := b.index(job); i >= 0 && b.entries[i].ad.Primary == primary {
		b.entries = slices.Delete(b.entries, i, i+1)
	}
}

// Closed reports whether a job is known to have ended.
func (b *Board) Closed(job wire.JobID, primary wire.NodeID) bool {
	return slices.Contains(b.closed, tombstone{job, primary})
}

// Advert returns a job's newest advert, or nil.
func (b *Board) Advert(job wire.JobID) *wire.Advert {
	if i := b.index(job); i >= 0 {
		return b.entries[i].ad
	}
	return nil
}

// All returns the stored adverts of all jobs, the oldest job's first.
func (b *Board) All() []*wire.Advert {
	list := make([]*wire.Advert, len(b.entries))
	for i, p := range b.entries {
		list[i] = p.ad
	}
	return list
}

// Open returns the adverts of the jobs that still need workers, the oldest job's first. It returns at most limit
// adverts. Each site in a mandate counts as a further advert, so that the result fits into one message.
func (b *Board) Open(limit int) []*wire.Advert {
	var list []*wire.Advert
	for _, p := range b.entries {
		size := 1
		if m := p.ad.Mandate; m != nil {
			size += len(m.Sites)
		}
		if p.ad.Open > 0 && size <= limit {
			list = append(list, p.ad)
			limit -= size
		}
	}
	return list
}

// Age returns the time since a job's advert was stored. The job must have one.
func (b *Board) Age(now mono.Instant, job wire.JobID) time.Duration {
	p := b.entries[b.index(job)]
	return now.Sub(p.expires.Add(-p.ad.Lease))
}

// Len returns the number of jobs whose advert is stored.
func (b *Board) Len() int { return len(b.entries) }

// NextOrder returns the value of [wire.Advert.Order], which ranks jobs by age, for a newly submitted job.
// It is higher than every such value that this node has seen.
func (b *Board) NextOrder() uint64 {
	b.order++
	return b.order
}

// Expire removes the jobs' adverts that were not renewed in time, and returns them.
func (b *Board) Expire(now mono.Instant) []*wire.Advert {
	var expired []*wire.Advert
	b.entries = slices.DeleteFunc(b.entries, func(p boardEntry) bool {
		if p.expires > now {
			return false
		}
		expired = append(expired, p.ad)
		return true
	})
	return expired
}

// Next returns when [Board.Expire] should be called next, or false if the board is empty.
func (b *Board) Next() (mono.Instant, bool) {
	if len(b.entries) == 0 {
		return 0, false
	}
	next := b.entries[0].expires
	for _, p := range b.entries[1:] {
		next = min(next, p.expires)
	}
	return next, true
}

// countByPrimary counts the stored adverts that come from the given primary.
func (b *Board) countByPrimary(primary wire.NodeID) int {
	n := 0
	for _, p := range b.entries {
		if p.ad.Primary == primary {
			n++
		}
	}
	return n
}

func (b *Board) index(job wire.JobID) int {
	return slices.IndexFunc(b.entries, func(p boardEntry) bool { return p.ad.Job == job })
}
