package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/ca"
)

// inviteTimeout bounds a request of "zorilla invite". It covers the launcher's wait for a public hub.
const inviteTimeout = time.Minute

type inviteOptions struct {
	count   int
	valid   time.Duration
	session string
	list    bool
	revoke  string
	json    bool
}

func inviteCommand(stdout, stderr *os.File) *cli.Command {
	o := inviteOptions{count: 1, valid: time.Hour}
	flags := boundFlags{
		bindInt(&o.count, checkGuestCount, &cli.IntFlag{Name: "count", Usage: "let `N` machines join with the token", DefaultText: "1"}),
		notEmpty(bindParsed(&o.valid, atLeast(time.Second), &cli.StringFlag{Name: "for", Usage: "let machines join within `TIME`", DefaultText: "1h"})),
		bindName(&o.session, &cli.StringFlag{Name: "session", Usage: "use the session `NAME`", DefaultText: "the one that is up"}),
		bindBool(&o.list, &cli.BoolFlag{Name: "list", Usage: "list the tokens and the guests"}),
		bindName(&o.revoke, &cli.StringFlag{Name: "revoke", Usage: "remove the guest `NAME`, or a token and its guests"}),
		bindBool(&o.json, &cli.BoolFlag{Name: "json", Usage: "print one line of JSON"}),
	}
	return &cli.Command{
		Name:      "invite",
		Usage:     "let another person's machine join your session",
		UsageText: "[flags] [RUN]",
		Description: `Prints a command that the owner of another machine can paste. That machine then becomes a
guest of your session, or of the running job RUN. It runs only jobs that you start with
--guests. Anyone who has the token can join, so send it privately. A guest can stay after its
token has expired.

The guest must be able to connect to the address of --listen, or to a public hub.

Examples:
   zorilla invite
   zorilla invite --count 30 --for 8h
   zorilla invite --revoke guest-2

Exit status: 0; 2 if no session or job is running; 3 if the session has no public hub, or
refuses the request.`,
		Flags: flags.definitions(),
		Action: func(ctx context.Context, c *cli.Command) error {
			if err := flags.apply(c); err != nil {
				return err
			}
			return invite(ctx, c, o, stdout, stderr)
		},
	}
}

func checkGuestCount(n int) error {
	if n < 1 || n > ca.MaxGuests {
		return fmt.Errorf("--count %d: the value must be from 1 to %d", n, ca.MaxGuests)
	}
	return nil
}

func invite(ctx context.Context, c *cli.Command, o inviteOptions, stdout, stderr *os.File) error {
	manages := o.list || o.revoke != ""
	namesBoth := c.NArg() == 1 && o.session != ""
	forNewToken := c.IsSet("count") || c.IsSet("for")
	switch {
	case c.NArg() > 1 || namesBoth:
		return usage(c.FullName(), "expected at most one RUN or session")
	case o.list && o.revoke != "":
		return usage(c.FullName(), "--list and --revoke cannot be combined")
	case manages && forNewToken:
		return usage(c.FullName(), "--count and --for apply only to a new token")
	}

	launcher, err := findInviter(ctx, c, o.session)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inviteTimeout)
	defer cancel()

	switch {
	case o.list:
		return listGuests(ctx, launcher, o, stdout)
	case o.revoke != "":
		return revokeGuests(ctx, launcher, o, stdout, stderr)
	}
	return printToken(ctx, launcher, o, stdout, stderr)
}

// findInviter returns a client for the run that the argument names. Without an argument, that is the
// background session, or else the only running job, if it is of the current project.
func findInviter(ctx context.Context, c *cli.Command, session string) (*control.RunClient, error) {
	if c.NArg() == 1 {
		info, launcher, err := namedControl(c)
		if err == nil && !info.Running {
			err = withRunsHint(usage("", "run %s is not running", info.Header.Run))
		}
		return launcher, err
	}

	state, err := openState()
	if err != nil {
		return nil, err
	}

	client, err := daemon.Find("", session)
	noSession := errors.Is(err, daemon.ErrNone) || errors.Is(err, daemon.ErrDead)
	switch {
	case err == nil:
		info, err := client.Info(ctx)
		if err != nil {
			return nil, err
		}
		return control.OpenRun(state, info.Run)
	case session != "" || !noSession:
		return nil, &usageError{err, c.FullName()}
	}

	runs, err := state.Runs()
	if err != nil {
		return nil, err
	}

	runs = slices.DeleteFunc(runs, func(r record.RunInfo) bool { return !r.Running || r.Elsewhere() || r.Session != "" })
	switch len(runs) {
	case 0:
		return nil, hint.Errorf(usage("", "no session or job is running"),
			"start one with zorilla up --listen HOST:PORT, or with zorilla run --guests --listen HOST:PORT COMMAND")
	case 1:
		if projectOf(runs[0].Dir) != currentProject() && runs[0].Name == "" {
			return nil, otherProjectError(c, runs[0].Run, runs[0].Dir)
		}
		return control.OpenRun(state, runs[0].Header.Run)
	}
	return nil, hint.Errorf(usage("", "%d jobs are running", len(runs)), "name one with zorilla invite RUN; zorilla ps lists them")
}

func printToken(ctx context.Context, launcher *control.RunClient, o inviteOptions, stdout, stderr *os.File) error {
	token, err := launcher.Invite(ctx, o.count, o.valid)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(token.Hubs, isRemoteAddress) {
		text := fmt.Sprintf("warning: only users of this machine can connect to %s", strings.Join(token.Hubs, ", "))
		printLine(stderr, "%s", hint.Add(text, "for other machines, start again with --listen HOST:PORT and an address that they can reach"))
	}

	if o.json {
		return printJSONLine(stdout, struct {
			V int `json:"v"`
			record.Token
		}{jsonVersion, token})
	}

	where := "the other machine"
	if token.Count > 1 {
		where = "each of the other machines"
	}
	if _, err := fmt.Fprintf(stdout, "Run this on %s:  zorilla join %s\n", where, token.Text); err != nil {
		return err
	}
	printLine(stderr, "token %s admits %d %s within %s; guests run only jobs that have --guests",
		token.ID, token.Count, format.Plural(token.Count, "guest"), format.FormatDuration(o.valid))
	return nil
}

// isRemoteAddress reports whether other machines may be able to connect to a HOST:PORT.
func isRemoteAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return host != "localhost" && !ip.IsLoopback()
}

func listGuests(ctx context.Context, launcher *control.RunClient, o inviteOptions, stdout *os.File) error {
	list, err := launcher.Guests(ctx)
	if err != nil {
		return err
	}

	if o.json {
		return printJSONLine(stdout, struct {
			V int `json:"v"`
			record.Guests
		}{jsonVersion, list})
	}

	t := terminal.NewTable(stdout, "TOKEN", "STATE", "USED", "TIME LEFT")
	for _, i := range list.Invitations {
		left := "-"
		if i.State == record.InvitationOpen {
			left = format.FormatDuration(time.Until(i.Expires))
		}
		t.Row(i.ID, string(i.State), fmt.Sprintf("%d/%d", i.Used, i.Count), left)
	}
	if err := t.Flush(); err != nil || len(list.Guests) == 0 {
		return err
	}

	fmt.Fprintln(stdout)
	t = terminal.NewTable(stdout, "GUEST", "STATE", "SLOTS", "TOKEN", "CLAIMS TO BE")
	for _, g := range list.Guests {
		t.Row(g.Site, string(g.State), fmt.Sprint(g.Slots), g.Invitation, g.Name)
	}
	return t.Flush()
}

func revokeGuests(ctx context.Context, launcher *control.RunClient, o inviteOptions, stdout, stderr *os.File) error {
	guests, err := launcher.Revoke(ctx, o.revoke)
	switch {
	case err != nil:
		return err
	case o.json:
		return printJSONLine(stdout, struct {
			V       int      `json:"v"`
			Removed []string `json:"removed"`
		}{jsonVersion, notNull(guests)})
	case slices.Contains(guests, o.revoke):
		printLine(stderr, "revoked %s", o.revoke)
	default:
		printLine(stderr, "revoked token %s and its %d %s", o.revoke, len(guests), format.Plural(len(guests), "guest"))
	}
	return nil
}
