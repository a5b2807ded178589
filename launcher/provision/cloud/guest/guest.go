// Package guest is what runs on an instance before any agent does, and the way to log in there.
//
// The user-data is a boothook of cloud-init. It starts two clocks, lifetime and idle, before all
// else, sets the traffic quota, and only then lets a user without privileges log in. If a step
// fails the instance powers off, which terminates it.
//
// Whoever may read the account's user-data knows the host key in it. So that key serves the first
// login only, which replaces it by one that was made on the instance.
package guest

import (
	_ "embed"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Script is the boothook without its variables.
//
//go:embed boot.sh
var Script string

// Paths on an instance.
const (
	Scratch    = "/var/lib/zorilla/scratch" // on its disk: /tmp may be memory
	StopFile   = "/run/zorilla/stop"        // root writes a [wire.ReasonCode] there to stop the workers
	FinishFile = "/run/zorilla/ask/finish"  // the launcher writes a [wire.ReasonCode] there to make the pilot leave
	HubsFile   = "/run/zorilla/ask/hubs"
)

const (
	// agentless is how long an instance outlives its last agent. Agents leave by their lease.
	agentless = 20 * time.Second

	lastBytes = 100_000 // that a sealed instance may still send
)

// Boot is what the instances of one order are told.
type Boot struct {
	Run      string
	Expires  time.Time
	Lifetime time.Duration // from the first boot, in case the guest's date is wrong
	Traffic  int64
	Spot     bool
	Port     uint16         // of a public hub; 0 means none
	Allow    []netip.Prefix // the launcher's addresses
	Inner    []netip.Prefix // those of other instances
	Host     Key            // for the first login
	User     Key            // only its public half is told
}

// UserData returns the boothook.
func (b Boot) UserData() []byte {
	spot := ""
	if b.Spot {
		spot = string(wire.ReasonSpotReclaimed)
	}
	text := fmt.Appendf(nil, "#cloud-boothook\n#!/bin/sh\nexpires=%d lifetime=%d login=%d join=%d idle=%d out=%d inner=%d last=%d hub=%d\n",
		b.Expires.Unix(), b.Lifetime/time.Second, budget.LoginTimeout/time.Second, budget.JoinTimeout/time.Second, agentless/time.Second,
		b.Traffic, budget.InnerTraffic*b.Traffic, lastBytes, b.Port)
	for _, v := range [][2]string{
		{"run", b.Run}, {"spot", spot}, {"traffic", string(wire.ReasonTrafficUsed)}, {"allow", set(b.Allow)}, {"subnets", set(b.Inner)},
		{"host_key", string(b.Host.private)}, {"user_key", b.User.public},
	} {
		text = fmt.Appendf(text, "%s=%s\n", v[0], shellquote.Word(v[1]))
	}
	return append(text, Script...)
}

// set writes addresses for nft.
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
