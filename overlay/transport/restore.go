package transport

import (
	"context"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	restoreTimeout = 16 * time.Hour  // how long a hub tries to restore a link; the default lease of a run
	redialPeriod   = 3 * time.Second // see restoringRedialDelay
)

// restoreRounds gives the lengths of the rounds in which a hub tries to restore a link. Each round dials once, and the
// next follows without a pause. Two hubs whose dials get no answer therefore need not agree on a time.
var restoreRounds = backoff.Policy{First: punchDialTimeout, Max: 30 * time.Second}

// restoringRedialDelay returns how long a hub that restores a link waits before it repeats a refused simultaneous dial.
//
// A host refuses such a dial unless its own is in flight, so the two hubs must dial within milliseconds of each other.
// Both therefore dial whenever the clock reaches a multiple of redialPeriod. They also dial at random times in between,
// so that hubs whose clocks differ meet by chance.
func restoringRedialDelay() time.Duration {
	commonTime := time.Now().Truncate(redialPeriod).Add(redialPeriod)
	return min(time.Until(commonTime), rand.N(redialPeriod))
}

// A restorer connects two hubs again after their direct link has broken. It is safe for concurrent use.
//
// A new hole punch needs a route for its negotiation, and while the launcher is away the broken link may have been the
// only one. Without a restorer, a short outage would separate two sites until the launcher returns. Both hubs therefore
// repeat the hole punch that has connected them, with the same ports and secrets. See TestHubsRestoreTheirLink.
type restorer struct {
	tasks  *taskGroup
	log    *slog.Logger
	linked func(wire.NodeID) bool // reports whether there is a direct link to a node

	// The map is bounded, because only the launcher admits hubs.
	mu      sync.Mutex
	punches map[punchKey]*knownPunch
}

// A punchKey identifies the latest hole punch in one direction. Two hubs can complete punches in both directions at the
// same time, and would then disagree on which was later.
type punchKey struct {
	peer      wire.NodeID
	requested bool // this node has requested the punch
}

// A knownPunch is a hole punch that has succeeded.
type knownPunch struct {
	repeat    func(context.Context) error // runs one round, until the context ends or it has connected
	repeating bool
}

// remember records a hole punch that has connected by the given method. It ignores a punch that is not between two hubs.
// The calls are this node's. The function use makes a carrier of the connections that a round yields.
func (r *restorer) remember(p *punch, requested bool, by routing.Method, calls []routing.Call, use func(context.Context, iter.Seq[punchedConn]) error) {
	if !p.joinsHubs {
		return
	}

	// Only the method that has worked is repeated, so a hub that has only dialled opens no port.
	calls = slices.DeleteFunc(slices.Clone(calls), func(c routing.Call) bool { return c.By != by })
	onlyDials := len(calls) > 0 && by != routing.Simultaneous
	listens := p.own.Listens && !onlyDials

	repeat := func(ctx context.Context) error {
		again := *p
		again.listener = nil
		again.closeObservers = func() {}
		again.redialDelay = restoringRedialDelay
		if listens {
			if err := again.listen(p.port); err != nil {
				return err
			}
		}

		// The end of a round stops its dials, but not a handshake that has begun. The rounds of the two hubs have
		// similar lengths, so one hub often dials just as the other's round ends.
		return use(r.tasks.ctx, again.run(ctx, calls, by))
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.punches[punchKey{p.peer, requested}] = &knownPunch{repeat: repeat}
}

// linkBroke starts to repeat the known hole punches with a peer. It is not called for a peer that leaves in order.
func (r *restorer) linkBroke(peer wire.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, key := range []punchKey{{peer, true}, {peer, false}} {
		if known := r.punches[key]; known != nil && !known.repeating {
			known.repeating = r.tasks.spawn(func() { r.restore(key, known) })
		}
	}
}

// restore repeats a hole punch until it is no longer needed, or for restoreTimeout.
func (r *restorer) restore(key punchKey, known *knownPunch) {
	ctx, cancel := timing.WithTimeout(r.tasks.ctx, restoreTimeout)
	defer cancel()

	for n := 0; r.continues(ctx, key, known); n++ {
		length := restoreRounds.Delay(n)
		length -= rand.N(length / 8) // so that a hub does not always dial while the other reopens its port

		round, endRound := timing.WithTimeout(ctx, length)
		if err := known.repeat(round); err != nil {
			r.log.Debug("direct connection not restored", "peer", key.peer, "err", err)
		}
		<-round.Done()
		endRound()
	}
}

// continues reports whether another round is needed. If not, the next broken link starts the rounds again.
func (r *restorer) continues(ctx context.Context, key punchKey, known *knownPunch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	isLatest := r.punches[key] == known
	known.repeating = ctx.Err() == nil && isLatest && !r.linked(key.peer)
	return known.repeating
}
