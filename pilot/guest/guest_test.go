package guest

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestStay(t *testing.T) {
	left := func(code wire.ReasonCode) []Event {
		return []Event{{Joined: &Joined{}}, {Left: &wire.Reason{Code: code}}}
	}
	failed := func(kind FailureKind) []Event { return []Event{{Failed: &Failure{Kind: kind}}} }
	lost := left(wire.ReasonLeaseOver)
	for name, c := range map[string]struct {
		pilots  [][]Event // the events of each pilot; the last list repeats
		reason  wire.ReasonCode
		failure FailureKind // if reason is empty
		after   time.Duration
	}{
		"session ends":          {pilots: [][]Event{left(wire.ReasonRunOver)}, reason: wire.ReasonRunOver},
		"revoked":               {pilots: [][]Event{left(wire.ReasonRevoked)}, reason: wire.ReasonRevoked},
		"never reached":         {pilots: [][]Event{failed(Unreachable)}, failure: Unreachable},
		"ended before":          {pilots: [][]Event{failed(Closed)}, failure: Closed},
		"joins again":           {pilots: [][]Event{lost, failed(Unreachable), failed(Closed), left(wire.ReasonRunOver)}, reason: wire.ReasonRunOver},
		"revoked during sleep":  {pilots: [][]Event{lost, failed(Refused)}, failure: Refused},
		"ended during sleep":    {pilots: [][]Event{lost, failed(Closed)}, failure: Closed, after: closedAfter},
		"network never returns": {pilots: [][]Event{lost, failed(Unreachable)}, failure: Unreachable, after: GiveUpAfter},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				n := 0
				reason, err := stay(t.Context(), func(Event) {}, func(events func(Event)) error {
					for _, e := range c.pilots[min(n, len(c.pilots)-1)] {
						events(e)
					}
					n++
					return nil
				})
				failure, _ := errors.AsType[*Failure](err)
				if reason.Code != c.reason || (c.reason == "") != (failure != nil && failure.Kind == c.failure) {
					t.Errorf("got %v and %#v, want %q or a failure of kind %d", reason, err, c.reason, c.failure)
				}
				if took := time.Since(began); took < c.after || took > c.after+rejoinBackoff.Max || (c.after == 0 && n != len(c.pilots)) {
					t.Errorf("ended after %v and %d pilots, want %v", took, n, c.after)
				}
			})
		})
	}
}

// A launcher that keeps sending the guest away cannot make it start pilots in a tight loop.
func TestStayPacesPilots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		n := 0
		reason, err := stay(ctx, func(Event) {}, func(events func(Event)) error {
			n++
			events(Event{Joined: &Joined{}})
			events(Event{Left: &wire.Reason{Code: wire.ReasonLeaseOver}})
			return nil
		})
		if limit := int(time.Hour/rejoinBackoff.Max) + 10; reason.Code != wire.ReasonSignal || err != nil || n > limit {
			t.Errorf("got %v and %v after %d pilots, want a signal after at most %d", reason, err, n, limit)
		}
	})
}

func TestStayReportsCrash(t *testing.T) {
	_, err := stay(t.Context(), func(Event) {}, func(events func(Event)) error {
		events(Event{Joined: &Joined{}})
		return io.ErrClosedPipe
	})
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the pilot's error", err)
	}
}
