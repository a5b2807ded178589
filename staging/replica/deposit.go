package replica

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"maps"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	probeInterval    = 3 * time.Second // interval between checks that the launcher is reachable
	probeTimeout     = 5 * time.Second // a node that does not answer in this time counts as unreachable
	depotRetryDelay  = time.Minute     // delay before retrying a hub that did not accept a checkpoint for storage
	launcherStateTTL = 24 * time.Hour  // how long a launcherState is stored after the last check that the launcher is reachable
)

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

// A launcherState records whether a job's launcher is reachable, and which hubs store checkpoints while it
// is not. Each [Follower] of the job on this node uses the same one.
type launcherState struct {
	probed  time.Time
	offline bool
	depots  *wire.Depots // hubs that store checkpoints while the launcher is unreachable; nil if it has named none
}

// updateLauncherState applies change to the state of the job's launcher, and returns the result.
func (f *Follower) updateLauncherState(change func(*launcherState)) launcherState {
	n := f.node
	n.mu.Lock()
	defer n.mu.Unlock()
	h, known := n.launchers[f.Job]
	if !known {
		maps.DeleteFunc(n.launchers, func(_ wire.JobID, h launcherState) bool { return time.Since(h.probed) > launcherStateTTL })
	}
	change(&h)
	n.launchers[f.Job] = h
	return h
}

func (f *Follower) launcherState() launcherState {
	return f.updateLauncherState(func(*launcherState) {})
}

// watchLauncher periodically asks the launcher which hubs may store checkpoints, and records whether it
// answers. Tasks may be many and short, so all tasks of a job on this node share one request per interval.
func (f *Follower) watchLauncher(ctx context.Context) {
	for due := !f.Task; ; due = false {
		f.updateLauncherState(func(h *launcherState) {
			due = due || time.Since(h.probed) >= probeInterval+f.pollDelay()
			if due {
				h.probed = time.Now()
			}
		})
		if due {
			reply, err := f.call(ctx, &wire.DepotsWanted{Job: f.Job, Of: f.Of}, probeTimeout)
			if ctx.Err() != nil {
				return
			}
			f.updateLauncherState(func(h *launcherState) {
				h.offline = err != nil
				if err == nil && reply.Depots != nil {
					h.depots = reply.Depots
				}
			})
		}
		f.wakeDepositor()
		if !backoff.Sleep(ctx, probeInterval+f.pollDelay()) {
			return
		}
	}
}

func (f *Follower) wakeDepositor() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

func (f *Follower) depositWhileOffline(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-f.changed:
			if f.launcherState().offline {
				f.deposit(ctx)
			}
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
	m, depots := f.latest.Load(), f.launcherState().depots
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
	if _, err := f.node.Request(ctx, hub.ID, d, probeTimeout); err != nil {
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
			f.node.call(ctx, hub, &wire.Deposit{Depot: f.launcherState().depots.Ticket, Rank: f.Of.Rank, Done: true}, probeTimeout) //nolint:errcheck // otherwise the launcher orders the hub to drop them
		}
	}
}
