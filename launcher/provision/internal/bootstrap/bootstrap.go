// Package bootstrap provides the boot script that runs on an instance before any agent, and the login to that
// instance.
//
// The user-data is a cloud-init boothook. It first starts two timers, lifetime and idle. It then sets the
// traffic quota, and only after that lets an unprivileged user log in. If a step fails, the instance
// writes the reason to its console and powers off, which terminates it.
//
// Anyone who can read the account's user-data knows the host key in it. That key is therefore used only
// for the first login, which replaces it with a key that was generated on the instance.
package bootstrap

import (
	_ "embed"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

//go:embed boot.sh
var bootText string

// Script is the boot script of an instance (a cloud-init boothook), without the lines that set its
// variables.
var Script = host.HeldScript + bootText

// Paths on an instance.
const (
	Scratch    = "/var/lib/zorilla/scratch" // scratch directory; on disk, because /tmp may be in memory
	StopFile   = "/run/zorilla/stop"        // root writes a [wire.ReasonCode] to this file to stop the workers
	FinishFile = "/run/zorilla/ask/finish"  // the launcher writes a [wire.ReasonCode] to this file to make the pilot leave
	HubsFile   = "/run/zorilla/ask/hubs"
)

const (
	// noAgentTimeout is how long an instance continues to run after its last hub or pilot has exited, unless
	// it has undelivered results. Hubs and pilots exit when their lease expires.
	noAgentTimeout = 20 * time.Second

	lastBytes = 100_000 // bytes that an instance may still send after [Login.Seal] has read its traffic counters
)

// Boot holds the boot parameters for the instances of one request to the provider.
type Boot struct {
	Run       string
	Expires   time.Time
	Lifetime  time.Duration // maximum running time from the first boot; it ends the instance even if its clock is wrong
	SlowSetup time.Duration // how much longer than usual the script may take until it accepts a login
	Traffic   int64
	Spot      bool
	Role      string         // the instance's role in the cloud account, which workers may use; empty means none
	Port      uint16         // port of a public hub; 0 means none
	Allow     []netip.Prefix // the launcher's addresses
	Inner     []netip.Prefix // addresses of the other instances
	Host      Key            // host key for the first login
	User      Key            // login key; the instance gets only the public half
}

// UserData returns the instance's boot script with its variables set. It contains the private SSH host
// key.
func (b Boot) UserData() []byte {
	spot := ""
	if b.Spot {
		spot = string(wire.ReasonSpotReclaimed)
	}
	text := fmt.Appendf(nil, "#cloud-boothook\n#!/bin/sh\nexpires=%d lifetime=%d login=%d join=%d idle=%d out=%d inner=%d last=%d hub=%d\n",
		b.Expires.Unix(), b.Lifetime/time.Second, (budget.LoginTimeout+b.SlowSetup)/time.Second, budget.JoinTimeout/time.Second, noAgentTimeout/time.Second,
		b.Traffic, budget.InnerTraffic*b.Traffic, lastBytes, b.Port)
	for _, v := range [][2]string{
		{"run", b.Run}, {"spot", spot}, {"role", b.Role}, {"traffic", string(wire.ReasonTrafficUsed)}, {"allow", set(b.Allow)}, {"subnets", set(b.Inner)},
		{"host_key", string(b.Host.private)}, {"user_key", b.User.public},
	} {
		text = fmt.Appendf(text, "%s=%s\n", v[0], shellquote.Word(v[1]))
	}
	return append(text, Script...)
}

// set formats addresses as an nft set. It returns "" for an empty list.
func set(list []netip.Prefix) string {
	var texts []string
	for _, p := range list {
		texts = append(texts, p.Masked().String())
	}
	if texts == nil {
		return ""
	}
	return "{ " + strings.Join(texts, ", ") + " }"
}

// consolePrefix begins each line that the boot script writes to the console.
const consolePrefix = "zorilla: "

// ConsoleSummary returns the last few lines that the boot script wrote to an instance's console, and reports
// whether there are any. If there are none, it returns the last lines of the console.
func ConsoleSummary(console []string) (lines []string, scriptRan bool) {
	const most = 4
	for _, line := range console {
		if _, text, ok := strings.Cut(line, consolePrefix); ok {
			lines = append(lines, text)
		}
	}
	scriptRan = len(lines) > 0
	if !scriptRan {
		lines = console
	}
	return lines[max(0, len(lines)-most):], scriptRan
}
