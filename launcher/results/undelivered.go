package results

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An UndeliveredError reports that a result set was not stored on this machine.
type UndeliveredError struct{ Undelivered record.Undelivered }

func (e *UndeliveredError) Error() string { return e.Undelivered.String() }

// HasLeftResults reports whether [Outputs.Leave] has left results at a site that a later launcher can download.
func (o *Outputs) HasLeftResults() bool { return o.hasLeft.Load() }

// Leave records that this launcher does not store a result set, and returns where it stays. The path is empty if it has
// no such place. The site needs no request, because it deletes only what the launcher has acknowledged.
func (o *Outputs) Leave(ctx context.Context, set *ResultSet, why error) record.Undelivered {
	where, err := o.cfg.Holders.Locate(ctx, o.holder(set))
	if err == nil {
		err = where.checkHolds(set)
	}

	// The hub may offer the original of a dead pilot, which has the files that cannot be sent. No instance keeps those.
	mayBeOriginal := set.Incomplete && where.Role == wire.RoleHub && where.HubInstance == ""
	if err == nil || mayBeOriginal {
		o.cfg.Holders.ExpectResults()
	}
	if err != nil {
		reason := format.Flattened(fmt.Errorf("%w, and %w", why, err))
		return record.Undelivered{Reason: reason.Text(), Hints: reason.Hints()}
	}

	reason := format.Flattened(why)
	away := record.Undelivered{
		Reason: reason.Text(),
		Hints:  reason.Hints(),
		Host:   where.HeldOn,
		Path:   where.HeldIn,
		Until:  where.HubDeadline.Truncate(time.Second),
	}
	if mayBeOriginal && where.HasHosts { // the hub has only a copy, and a bundle does not name the host of its original
		away.Host = "a host of site " + where.Site.Name
		away.Path = path.Base(where.HeldIn)
	}
	if !set.Incomplete && o.cfg.Attachable {
		away.Attachable = true
		away.Fetch = "zorilla attach " + o.cfg.Run
		o.hasLeft.Store(true)
	}
	return away
}

// checkHolds returns an error if the results of a set at l do not outlive the run.
func (l Location) checkHolds(set *ResultSet) error {
	switch {
	case l.HeldIn == "":
		return fmt.Errorf("site %s has no place for results", l.Site.Name)
	case !set.Incomplete: // a copy is as good as the original
	case l.InJob:
		return errors.New("the node's disk ends with the batch job")
	case l.HubInstance != "":
		return errors.New("you cannot log in to an instance")
	}
	return nil
}
