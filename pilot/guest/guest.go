// Package guest lends this machine to another person's session. It implements "zorilla join".
//
// [Run] starts the owner's own binary as a pilot, and reads its [Event]s from a pipe. The pilot is a
// process of its own, because only that process talks to the session: whatever the launcher sends, Run
// can end it in time. Run starts a new pilot if the previous one has lost the session, for example during
// sleep. All its pilots present the same [wire.GuestKey], so they count as one guest.
//
// The package does not enforce the owner's limits. Package pilot/daemon does, from the boot record.
package guest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

const (
	lease       = time.Minute      // a pilot that hears nothing of the session for this long is replaced
	alone       = 10 * time.Minute // replaces lease while the pilot has workers or results
	GiveUpAfter = time.Hour        // how long a guest tries to join again; time asleep does not count
	closedAfter = time.Minute      // replaces GiveUpAfter if the session's ports are closed
	killAfter   = 4 * time.Second  // timeout for a pilot to leave; its reaper then removes the files
)

// rejoinBackoff paces the attempts to join again.
var rejoinBackoff = backoff.Policy{First: 500 * time.Millisecond, Max: 15 * time.Second}

// Config describes a guest.
type Config struct {
	Invitation ca.Invitation
	Limits     Limits
	Trust      bool   // see [boot.Guest]
	Name       string // the name that the inviter sees
	Version    string // the version of this program

	Program string      // the path of a binary that is a pilot under the name zorilla-pilot
	Stderr  io.Writer   // receives the pilot's standard error, which is empty unless it crashes
	Events  func(Event) // called on Run's goroutine
}

// Run joins the session and runs its jobs. It returns the reason for leaving, which is
// [wire.ReasonSignal] if ctx has ended. If the guest cannot join, or cannot join again, the error is a
// [Failure].
func Run(ctx context.Context, cfg Config) (wire.Reason, error) {
	record := cfg.record()
	return stay(ctx, cfg.Events, func(events func(Event)) error { return cfg.runPilot(ctx, record, events) })
}

// stay calls runPilot until the guest must leave.
func stay(ctx context.Context, events func(Event), runPilot func(func(Event)) error) (wire.Reason, error) {
	var lost time.Time // when the last admitted pilot ended; zero if there was none
	var open time.Time // when the session's ports were last not known to be closed
	wait := rejoinBackoff.First

	for {
		var last Event
		joined := false
		began := time.Now()
		err := runPilot(func(e Event) {
			last = e
			joined = joined || e.Joined != nil
			events(e)
		})

		now := time.Now()
		switch failure := last.Failed; {
		case ctx.Err() != nil:
			return wire.Reason{Code: wire.ReasonSignal}, nil
		case last.Left != nil && !isLost(*last.Left):
			return *last.Left, nil
		case last.Left != nil && joined:
			events(Event{Rejoining: true})
			lost = now
			open = now
			if now.Sub(began) > lease {
				wait = rejoinBackoff.First
			}
		case failure == nil:
			return wire.Reason{}, fmt.Errorf("the pilot process ended unexpectedly: %w", cmp.Or(err, io.ErrUnexpectedEOF))
		case lost.IsZero() || (failure.Kind != Unreachable && failure.Kind != Closed):
			return wire.Reason{}, failure
		case failure.Kind == Closed && now.Sub(open) >= closedAfter, now.Sub(lost) >= GiveUpAfter:
			return wire.Reason{}, failure
		case failure.Kind == Unreachable:
			open = now
		}

		if !backoff.Sleep(ctx, wait) {
			return wire.Reason{Code: wire.ReasonSignal}, nil
		}
		wait = rejoinBackoff.Next(wait)
	}
}

// isLost reports whether a pilot that left for this reason has only lost its connection.
func isLost(r wire.Reason) bool { return r.Code == wire.ReasonLeaseOver }

// record returns the boot record of the guest's pilots, with a new key.
func (cfg *Config) record() *boot.Record {
	invitation := cfg.Invitation
	limits := cfg.Limits
	join := wire.GuestJoin{Protocol: wire.Protocol, Version: cfg.Version, Name: cfg.Name}
	rand.Read(join.Key[:])
	_, host, _ := strings.Cut(cfg.Name, "@")

	r := &boot.Record{
		Session:    invitation.Session,
		Role:       wire.RolePilot,
		Pin:        invitation.Pin.String(),
		Token:      invitation.Secret.ID(),
		Secret:     hex.EncodeToString(invitation.Secret[:]),
		Scratch:    limits.Scratch,
		Name:       cmp.Or(host, cfg.Name),
		Cores:      limits.Cores,
		Memory:     limits.Memory,
		Disk:       limits.Disk,
		GPUs:       limits.GPUs,
		Lease:      boot.Duration(lease),
		Alone:      boot.Duration(alone),
		Idle:       boot.Duration(core.Forever),
		JobNetwork: true,
		Guest: &boot.Guest{
			Trust:     cfg.Trust,
			WhenIdle:  limits.WhenIdle,
			Bandwidth: limits.Bandwidth,
			Join:      join,
		},
	}
	for _, address := range invitation.Hubs {
		r.Hubs = append(r.Hubs, boot.Public+":"+address)
	}
	return r
}

// runPilot runs one pilot process and passes its events on. When ctx ends, the pilot is asked to leave, and
// is killed after killAfter.
func (cfg *Config) runPilot(ctx context.Context, record *boot.Record, events func(Event)) error {
	data, err := record.Encode()
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, cfg.Program, "agent", string(record.Session), "-")
	cmd.Args[0] = "zorilla-pilot"
	cmd.Env = pilotEnvironment(os.Environ())
	cmd.Stdin = bytes.NewReader(data)
	cmd.Stderr = cfg.Stderr
	cmd.SysProcAttr = endWithParent()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = killAfter

	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}

	// Linux sends the signal of endWithParent when the thread that started the child ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return err
	}

	for decoder := json.NewDecoder(pipe); ; {
		var e Event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return cmd.Wait()
		} else if err != nil {
			_ = cmd.Process.Kill() // it may have exited
			return errors.Join(cmd.Wait(), err)
		}
		events(e)
	}
}

// pilotEnvironment returns the environment of a pilot. The pilot must not take itself for a batch job, and
// need not start a login shell to find the owner's software.
func pilotEnvironment(environ []string) []string {
	env := slices.DeleteFunc(environ, func(kv string) bool { return strings.HasPrefix(kv, "GAT_") })
	return append(env, "GAT_TERMINAL=1")
}
