package cloud

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
)

const (
	slowLogin      = 90 * time.Second // time without a login after which the user is warned
	consoleRetries = 3                // further requests for the console of an instance that has ended
	consolePause   = 5 * time.Second
	maxConsoleLine = 200 // bytes of a console line that are shown
)

// diagnose explains why an instance has died or is unreachable before its pilot joined.
func (renter *Renter) diagnose(ctx context.Context, in *budget.Instance) string {
	// An instance powers off if nobody logs in, possibly just before the launcher gives up.
	x := renter.instances[in.ID]
	neverLoggedIn := x != nil && !x.loggedIn.Load()
	timeout := budget.LoginTimeout + renter.offer.config.SlowBoot
	if in.State == iaas.Alive || (neverLoggedIn && time.Since(x.listedAt) > timeout-time.Minute) {
		failure := fmt.Sprintf("no SSH login to instance %s succeeded within %s", in.ID, format.FormatDuration(timeout))
		if x == nil {
			return hint.Add(fmt.Sprintf("instance %s got no public address", in.ID),
				fmt.Sprintf("use its private address with --set %[1]s.private=true, or through a jump host with --set %[1]s.jump=HOST", renter.config.Name))
		}
		return renter.explainUnreachable(ctx, in.ID, failure)
	}

	findings := []string{fmt.Sprintf("instance %s stopped before its pilot connected", in.ID)}
	if in.Ended.Text != "" {
		findings = append(findings, "the provider says: "+in.Ended.Text)
	}
	if in.Ended.Cause != "" && in.Ended.Cause != iaas.Unknown { // the instance never booted
		return hint.Add(strings.Join(findings, "; "), in.Ended.Hint)
	}

	d, _ := call(ctx, renter.client, iaas.Cloud.Diagnose, in.ID)
	for n := 0; len(d.Console) == 0 && n < consoleRetries && backoff.Sleep(ctx, consolePause); n++ {
		d, _ = call(ctx, renter.client, iaas.Cloud.Diagnose, in.ID) // the provider stores the console some time after the end
	}

	console, scriptRan := describeConsole(d)
	text := strings.Join(append(findings, console), "; ")
	if scriptRan && (x == nil || !x.loggedIn.Load()) {
		text = hint.Add(text, fmt.Sprintf("the image must include nftables, or reach its package repository; choose another with --set %s.image=ami-ID", renter.config.Name))
	}
	if d.Command != "" {
		text = hint.Add(text, "to see the whole console, run within an hour: "+d.Command)
	}
	return text
}

// explainUnreachable completes the message failure with the reasons why no login to a running instance may
// have succeeded.
func (renter *Renter) explainUnreachable(ctx context.Context, id, failure string) string {
	findings := []string{failure}
	if x := renter.instances[id]; x != nil && x.loginErr.Load() != nil {
		err := gat.WithoutSite(x.login.Gat.Name(), *x.loginErr.Load())
		findings[0] += ": " + format.Flat(hint.Of(err).Text()) // its hints are for the user's own SSH hosts
	}

	d, _ := call(ctx, renter.client, iaas.Cloud.Diagnose, id)
	if len(d.Network) == 0 && renter.firewall.ID != "" {
		d.Network = []string{fmt.Sprintf("its security group admits SSH from %v", renter.firewall.Allow)}
	}
	console, scriptRan := describeConsole(d)
	text := strings.Join(slices.Concat(findings, d.Network, []string{console}), "; ")

	site := renter.config.Name
	rules := renter.config.Cloud.Rules
	switch {
	case !scriptRan && len(d.Console) > 0:
		text = hint.Add(text, fmt.Sprintf("the boot script has not finished; the image must have cloud-init: --set %s.image=ami-ID", site))
	case len(rules.Firewalls) > 0:
		return hint.Add(text, "add a rule to the security group that admits SSH from your address, or from the jump host")
	case rules.Private:
		return hint.Add(text, fmt.Sprintf("check that your VPN or --set %[1]s.jump=HOST reaches the subnet, and name its address with --set %[1]s.allow=ADDRESS", site))
	}
	return hint.Add(text, fmt.Sprintf("behind a VPN or proxy, logins may come from another address: add --set %s.allow=NETWORK; your network must allow outgoing connections to port 22", site))
}

// describeConsole summarizes an instance's console, and reports whether the boot script wrote to it.
func describeConsole(d iaas.Diagnosis) (text string, scriptRan bool) {
	lines, scriptRan := bootstrap.ConsoleSummary(d.Console)
	if len(lines) == 0 {
		return "the provider has no console output yet", false
	}
	for i, line := range lines {
		lines[i] = format.Shortened(line, maxConsoleLine)
	}
	return fmt.Sprintf("its console says %q", strings.Join(lines, " | ")), scriptRan
}

// warnIfUnreachable warns once if the first login to an instance takes unusually long.
func (renter *Renter) warnIfUnreachable(ctx context.Context) {
	for id, x := range renter.instances {
		if !renter.warnedOfLogin && !x.loggedIn.Load() && time.Since(x.listedAt) > slowLogin+renter.offer.config.SlowBoot {
			renter.warnedOfLogin = true
			renter.warn(renter.explainUnreachable(ctx, id, "still cannot log in to instance "+id))
		}
	}
}
