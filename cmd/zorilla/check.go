package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const checkHelp = `Logs in to all sites at once, and prints each site's platform, cores, memory, free scratch
space, and versions of Python and Java. For a cluster it also lists the queues and
accounts. If a site is not usable, it prints the reason and a hint.

The check leaves no files at the sites, and submits no job unless you add --deep. Like
"zorilla run", it builds a site's pilot if necessary. The search for Python and Java runs
the site's setup commands. Unlike a worker, it does not read startup files such as
~/.bashrc.

At a cloud, --deep rents the cheapest instance for about five minutes, after asking. It
verifies that the provider applies the security group, and ends an expired instance.

Examples:
   zorilla sites check
   zorilla sites check -v --site das --set queue=long
   zorilla sites check --deep --site das --wait 30m

Exit status: 0 if all sites are usable; 1 if one is not; 2 for a mistake in the command or
in the sites file.`

func checkCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "check",
		Usage:       "log in to each site and report whether it is usable",
		UsageText:   "[flags]",
		Description: checkHelp,
		Flags: []cli.Flag{
			sitesFileFlag(),
			&cli.StringSliceFlag{Name: "site", Usage: "check only `SITE`: its name, an SSH host or a URL"},
			ungrouped(setFlag()),
			&cli.BoolFlag{Name: "deep", Usage: "also run a small job, to check a compute node"},
			&cli.StringFlag{Name: "wait", Usage: "let that job wait at most `TIME` in a queue", DefaultText: "5m"},
			&cli.StringFlag{Name: "max-cost", Usage: "let that job cost up to `DOLLARS` at each cloud, without asking"},
			&cli.StringFlag{Name: "listen", Usage: "let pilots connect to this machine at `HOST:PORT`"},
			&cli.StringFlag{Name: "pilot", Usage: "use `FILE` as the pilot binary"},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "also show logins, scratch space, clocks and networks"},
			&cli.BoolFlag{Name: "json", Usage: "print all results as one line of JSON"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return checkSites(ctx, c, stdout, stderr) },
	}
}

func checkSites(ctx context.Context, c *cli.Command, stdout, stderr *os.File) error {
	if err := noArguments(c); err != nil {
		return err
	}

	noteUnreadSites(c, stderr)
	catalog := newCatalog()
	chosen, err := sites.Choose(provision.RulesOf(catalog), "", c.String("sites"), c.StringSlice("site"), c.StringSlice("set")...)
	if err != nil {
		return &usageError{err, ""}
	}
	o := check.Options{Access: sites.Access{Backends: catalog.Backends()}, Listen: c.String("listen")}
	if err := workload.CheckListen(o.Listen); err != nil {
		return &usageError{err, ""}
	}

	screen := terminal.NewScreen(stdout, stderr, false)
	asker := terminal.NewAsker(screen)
	o.Notify = func(text string) { screen.Printf("%s", text) }
	o.Ask = asker.Ask
	defer asker.Close()

	for _, name := range []string{"wait", "max-cost"} {
		if !c.Bool("deep") && c.IsSet(name) {
			return usage("zorilla sites check", "--%s requires --deep", name)
		}
	}
	o.Binaries = binary.New(binary.Options{Pilot: c.String("pilot"), Self: true, Log: o.Notify})
	ctx, stop := interruptible(ctx, screen, asker, exitedWithoutCleanup("zorilla gc"))
	defer stop()

	wait := defaultProbeWait
	if c.IsSet("wait") {
		if wait, err = atLeast(time.Second)(c.String("wait")); err != nil {
			return usage("", "--wait: %w", err)
		}
	}
	var maxCost iaas.Money
	if c.IsSet("max-cost") {
		if maxCost, err = iaas.ParseMoney(c.String("max-cost")); err != nil {
			return usage("", "--max-cost: %w", err)
		}
	}

	if c.Bool("deep") {
		opts := check.ProbeOptions{
			Access:    o.Access,
			Pilot:     c.String("pilot"),
			SelfPilot: true,
			Version:   version(),
			Command:   commandLine(),
			MaxCost:   maxCost,
			Listen:    o.Listen,
		}
		o.Probe = func(ctx context.Context, site *sites.Site) check.ProbeCheck {
			return check.ProbeSite(ctx, site, wait, opts)
		}
	}

	var found []check.SiteCheck // the results, in the order in which the sites answered
	table := newCheckTable(terminal.PlainFile{File: stdout}, chosen)
	o.Found = func(s check.SiteCheck) {
		if ctx.Err() != nil {
			return
		}
		found = append(found, s)
		if !c.Bool("json") {
			table.add(s)
		}
	}

	checks := check.Sites(ctx, chosen, o)
	for i, s := range checks {
		provision.NoteNetwork(chosen[i], s.Network)
		provision.NoteSandbox(chosen[i], s.Sandbox)
	}

	if !c.Bool("json") {
		for _, s := range found {
			printCheck(terminal.PlainFile{File: stdout}, s, c.Bool("verbose"))
		}
	}
	if ctx.Err() != nil {
		for _, s := range chosen {
			if !slices.ContainsFunc(found, func(f check.SiteCheck) bool { return f.Site == s.Name }) {
				fmt.Fprintf(stderr, "zorilla: site %s did not answer before the interrupt\n", s.Name)
			}
		}
		return exitStatus(record.ExitInterrupted)
	}

	if c.Bool("json") {
		err := printJSONLine(stdout, struct {
			V     int               `json:"v"`
			Sites []check.SiteCheck `json:"sites"`
		}{jsonVersion, notNull(checks)})
		if err != nil {
			return err
		}
	}

	for _, s := range checks {
		if !s.Usable {
			return exitStatus(exitUnusable)
		}
	}
	return nil
}

// exitUnusable is the status when a site cannot be used.
const exitUnusable = 1

// defaultProbeWait is how long the test job of "sites check --deep" may wait in a queue.
const defaultProbeWait = 5 * time.Minute
