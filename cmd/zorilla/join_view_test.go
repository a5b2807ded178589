package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/guest"
)

// The launcher's texts cannot control the owner's terminal, or forge a line.
func TestGuestView(t *testing.T) {
	const forged = "x\x1b[2J\u202e\r\nzorilla: left the session"
	var out strings.Builder
	v := &guestView{out: &out, limits: guest.Limits{GPUs: 2, Bandwidth: 5e6, WhenIdle: true, Scratch: "/var/tmp"}}
	joined := &guest.Joined{
		Inviter: forged,
		Site:    "guest-1",
		Sandbox: wire.Sandbox{Level: wire.SandboxLandlock, Gaps: wire.GapProcesses},
		Offer:   wire.Offer{Cores: 6, GPUs: 1, Memory: 8 << 30, Disk: 50 << 30},
	}
	notes := []guest.Note{{Job: "1a2b3c4d", Text: forged}, {Job: "5e6f7a8b", Text: forged, Refused: true}}
	for i, e := range []guest.Event{
		{Joined: joined},
		{Activity: &guest.Activity{Workers: 1, Tasks: 5, Notes: notes, Omitted: 3, LastTask: "./sim 5"}},
		{Activity: &guest.Activity{Tasks: 5, LastTask: "./sim 10"}},
		{Activity: &guest.Activity{Tasks: 5, LastTask: "./sim 15"}},
		{Rejoining: true},
		{Joined: joined},
	} {
		v.show(time.Unix(0, 0).Add(time.Duration(i)*countInterval/2), e)
	}
	reportError(v.end(wire.ErrorReason(forged), nil), &out)
	golden.Check(t, "", out.String())
}

func TestGuestFailures(t *testing.T) {
	refused := func(r wire.Refusal) *guest.Failure {
		err := &ca.GuestError{GuestAnswer: wire.GuestAnswer{Refusal: r, Version: "v9.0.0", Protocol: 999}}
		return &guest.Failure{Kind: guest.Refused, Refusal: err, Detail: err.Error()}
	}
	for name, f := range map[string]*guest.Failure{
		"no sandbox":   {Kind: guest.WeakSandbox, Detail: "DETAIL"},
		"weak sandbox": {Kind: guest.WeakSandbox, Sandbox: wire.Sandbox{Level: wire.SandboxNamespaces}},
		"expired":      refused(wire.RefusedExpired),
		"protocol":     refused(wire.RefusedProtocol),
		"unreachable":  {Kind: guest.Unreachable, Detail: "DETAIL"},
	} {
		message, status := explain(new(guestView).end(wire.Reason{}, f))
		golden.Check(t, name, fmt.Sprintf("status %d: %s", status, message), fmt.Sprintf("version %d\n", wire.Protocol), "version N\n")
	}
}
