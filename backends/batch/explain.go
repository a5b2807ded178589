package batch

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Explaining describes a query that corrects the status of waiting jobs whose reason in the listing is ambiguous. Sites limit
// queries, so it runs only for jobs whose status was requested, and its answer for a job is used for a quarter of an hour.
type Explaining struct {
	// IsAmbiguous reports whether a status in the listing needs the query.
	IsAmbiguous func(st gat.JobStatus) bool

	// Script is the shell code of the query. Parse returns the jobs that its output explains.
	Script string
	Parse  func(out string) *Listing
}

// An explanation is the answer of [Explaining] for one job.
type explanation struct {
	askedAt time.Time     // time of the listing that caused the last query
	reason  string        // the reason in the listing that status explains; empty if there is no answer yet
	status  gat.JobStatus // replaces the status in the listing
}

// explains reports whether e replaces a status in the listing.
func (e explanation) explains(st gat.JobStatus) bool {
	return st.State == gat.Held && e.reason != "" && e.reason == st.Reason
}

// explain runs the dialect's query for ambiguous reasons if one of the jobs needs it, at most once per job and listing.
// If the query fails, the jobs keep their status.
func (l *login) explain(ctx context.Context, listing *Listing, when time.Time, ids []gat.JobID) {
	x := l.d.Explaining
	if x == nil {
		return
	}

	reasons := make(map[gat.JobID]string)
	isDue := false
	l.mu.Lock()
	for _, id := range ids {
		st, _ := listing.Find(id)
		if !x.IsAmbiguous(st) {
			continue
		}
		reasons[id] = st.Reason
		e := l.memo(id).explanation
		isFresh := e.explains(st) && when.Sub(e.askedAt) < factsTTL
		isDue = isDue || (!isFresh && e.askedAt.Before(when))
	}
	l.mu.Unlock()
	if !isDue {
		return
	}

	found := &Listing{}
	out, err := l.query(ctx, gat.OpStatus, x.Script)
	if err == nil {
		found = x.Parse(out)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for id, reason := range reasons {
		e := &l.memo(id).explanation
		e.askedAt = when
		st, ok := found.Find(id)
		if ok {
			e.reason = reason
			e.status = st
		}
	}
}
