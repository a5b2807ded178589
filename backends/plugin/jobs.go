package plugin

import (
	"context"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// idsAtOnce is the maximum number of jobs in one request.
const idsAtOnce = 1000

// Submit starts jobs.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	const op = "submit"
	if err := spec.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: op, Err: err}
	}
	a, err := l.call(ctx, op, submission(spec), l.timeout)
	if err == nil && len(a.IDs) != max(spec.Count, 1) {
		err = &gat.Error{Class: gat.Transient, Op: op, Err: fmt.Errorf("%w: %s was asked to submit %d jobs, but returned %d IDs", gat.ErrUnsure, l.name, max(spec.Count, 1), len(a.IDs))}
	}
	return a.IDs, err
}

// Status returns the jobs' states as the program reports them.
func (l *login) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	const op = "status"
	all := make([]gat.JobStatus, 0, len(ids))
	err := l.parts(ids, func(ids []gat.JobID) error {
		a, err := l.call(ctx, op, request{Do: op, Jobs: ids}, l.timeout)
		if err != nil {
			return err
		}
		if len(a.Jobs) != len(ids) {
			return &gat.Error{Class: gat.Permanent, Op: op, Err: fmt.Errorf("%s was asked about %d jobs, but returned %d states", l.name, len(ids), len(a.Jobs))}
		}

		for i, j := range a.Jobs {
			st := gat.JobStatus{ID: ids[i], Exit: -1, Reason: j.Reason}
			st.State, _ = parseState(j.State)
			if j.Exit != nil {
				st.Exit = *j.Exit
			}
			if j.Start > 0 {
				st.Start = time.Unix(j.Start, 0)
			}
			all = append(all, st)
		}
		return nil
	})

	if err != nil {
		return nil, err
	}
	return all, nil
}

// Cancel ends jobs.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	const op = "cancel"
	return l.parts(ids, func(ids []gat.JobID) error {
		_, err := l.call(ctx, op, request{Do: op, Jobs: ids}, l.timeout)
		return err
	})
}

// parts validates ids and calls do with batches of at most idsAtOnce.
func (l *login) parts(ids []gat.JobID, do func([]gat.JobID) error) error {
	for _, id := range ids {
		if err := id.Validate(); err != nil {
			return &gat.Error{Class: gat.Invalid, Err: err}
		}
	}
	for len(ids) > 0 {
		n := min(len(ids), idsAtOnce)
		if err := do(ids[:n]); err != nil {
			return err
		}
		ids = ids[n:]
	}
	return nil
}

var _ gat.Login = (*login)(nil)
