package replica

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	depotTimeout    = 5 * time.Second // timeout of a request about depots that transfers no files
	depotRetryDelay = time.Minute     // delay before retrying a hub that did not accept a checkpoint for storage
	depotListTTL    = 24 * time.Hour  // how long a depotList is stored after the last request for it
)

// depotListBackoff paces the requests for a job's depots, which change as hubs join.
var depotListBackoff = backoff.Policy{First: liveness.Period, Max: time.Minute}

// A Note identifies, for the launcher, a checkpoint that a pilot has stored in encrypted form at a hub.
// The hub forwards the note, but can neither read nor alter it.
type Note struct {
	Checkpoint wire.NewVersion  `cbor:"1,keyasint"`
	Encrypted  wire.FileVersion `cbor:"2,keyasint"`
}

// noteCipher returns the AES-GCM cipher that encrypts a [Note]. It cannot fail, because the key has a
// valid size.
func noteCipher(key wire.Secret) cipher.AEAD {
	block, _ := aes.NewCipher(key[:])
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// Seal encrypts the note.
func (n *Note) Seal(key wire.Secret) []byte {
	var b bytes.Buffer
	wire.WriteValue(&b, n) //nolint:errcheck // encoding a note into a buffer cannot fail
	return noteCipher(key).Seal(nil, nil, b.Bytes(), nil)
}

// OpenNote decrypts and validates a note that [Note.Seal] encrypted.
func OpenNote(key wire.Secret, sealed []byte) (n Note, err error) {
	data, err := noteCipher(key).Open(nil, nil, sealed, nil)
	if err == nil {
		err = wire.ReadValue(bytes.NewReader(data), wire.MaxNote, &n)
	}
	if err == nil {
		err = n.Checkpoint.Validate()
	}
	return n, err
}

// A depotList holds the hubs that store a job's checkpoints while its launcher is silent. Each [Follower] of
// the job on this node uses the same one.
type depotList struct {
	depots *wire.Depots // nil if the launcher has named none
	asked  time.Time
	pause  time.Duration // time from the latest request to the next
}

// updateDepots applies change to the job's list of depots, and returns the depots.
func (f *Follower) updateDepots(change func(*depotList)) *wire.Depots {
	n := f.node
	n.mu.Lock()
	defer n.mu.Unlock()
	list, known := n.depotLists[f.Job]
	if !known {
		maps.DeleteFunc(n.depotLists, func(_ wire.JobID, old depotList) bool { return time.Since(old.asked) > depotListTTL })
	}
	change(&list)
	n.depotLists[f.Job] = list
	return list.depots
}

func (f *Follower) depots() *wire.Depots { return f.updateDepots(func(*depotList) {}) }

// isLauncherAway reports whether the launcher is silent, or another node manages the job in its place.
func (f *Follower) isLauncherAway() bool {
	_, replaced := f.Launcher()
	return replaced || f.node.IsLauncherSilent()
}

// refreshDepots asks the launcher which hubs may store checkpoints, if that is due. Tasks may be many and short,
// so all programs of a job on this node share the requests.
func (f *Follower) refreshDepots(ctx context.Context) {
	due := false
	f.updateDepots(func(list *depotList) {
		due = time.Since(list.asked) >= list.pause+f.pollDelay()
		if due {
			list.asked, list.pause = time.Now(), depotListBackoff.Next(list.pause)
		}
	})
	if !due {
		return
	}

	reply, err := f.call(ctx, &wire.DepotsWanted{Job: f.Job, Of: f.Of}, depotTimeout)
	f.updateDepots(func(list *depotList) {
		if err == nil && reply.Depots != nil {
			list.depots = reply.Depots
		} else if ctx.Err() != nil {
			list.pause = 0 // the program has ended, so the next one must ask
		}
	})
}

func (f *Follower) wakeDepositor() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// depositWhileOffline sends the newest checkpoint to a depot whenever the launcher is away.
func (f *Follower) depositWhileOffline(ctx context.Context) {
	tick := time.NewTicker(liveness.Period)
	defer tick.Stop()
	for ctx.Err() == nil {
		if f.isLauncherAway() {
			f.deposit(ctx)
		} else {
			f.refreshDepots(ctx)
		}

		select {
		case <-f.changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// A depotUse records the outcome of sending one program's checkpoints to one hub for storage.
type depotUse struct {
	has    uint32 // number of the newest checkpoint that the hub has
	failed time.Time
}

// deposit sends the newest checkpoint, encrypted, to a hub for storage. It tries the hubs that the
// launcher has named for that purpose, until one accepts.
func (f *Follower) deposit(ctx context.Context) {
	m, depots := f.latest.Load(), f.depots()
	if m == nil || depots == nil {
		return
	}

	for _, hub := range depots.Hubs {
		use := f.deposited[hub.ID]
		switch {
		case use.has == m.Checkpoint:
		case time.Since(use.failed) < depotRetryDelay:
		case f.depositAt(ctx, hub, depots, m) == nil:
			use.has = m.Checkpoint
		case ctx.Err() != nil || f.node.Held(m.Version.Ticket) == nil:
			// Give up, because the context has ended or newer checkpoints have replaced the one being
			// sent.
			return
		default:
			use.failed = time.Now()
		}

		f.deposited[hub.ID] = use
		if use.has == m.Checkpoint {
			return
		}
	}
}

func (f *Follower) depositAt(ctx context.Context, hub wire.Address, depots *wire.Depots, m *wire.NewVersion) error {
	d := &wire.Deposit{Depot: depots.Ticket, Rank: f.Of.Rank, Hubs: depots.Own}
	if len(hub.Hubs) > 0 {
		f.node.Endpoint.SetHubs(hub.ID, hub.Hubs)
	}

	// Check that the hub answers before encrypting, because the route to it may lead through the
	// unreachable launcher.
	if _, err := f.node.Request(ctx, hub.ID, d, depotTimeout); err != nil {
		return err
	}

	v, err := f.node.encrypt(ctx, m.Version.Ticket, depots.Key)
	if err != nil {
		return err
	}

	d.Version = f.node.Hold(v)
	defer f.node.Drop(d.Version.Ticket)
	note := Note{*m, d.Version}
	note.Checkpoint.Warning = ""
	d.Note = note.Seal(depots.NoteKey)
	_, err = f.node.Request(ctx, hub.ID, d, TransferTimeout)
	return err
}

// withdraw asks the hubs to delete the stored checkpoints of a program that succeeded. Many tasks may
// succeed while the launcher is disconnected, and their checkpoints would fill the hubs' storage.
func (f *Follower) withdraw(ctx context.Context) {
	for hub, use := range f.deposited {
		if use.has > 0 {
			f.node.call(ctx, hub, &wire.Deposit{Depot: f.depots().Ticket, Rank: f.Of.Rank, Done: true}, depotTimeout) //nolint:errcheck // otherwise the launcher orders the hub to drop them
		}
	}
}
