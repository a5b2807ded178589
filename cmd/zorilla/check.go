package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/help"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

const checkHelp = `It logs in everywhere at once and tells of each site, as soon as it answers: by which URL and key, the
platform, cores, memory, scratch that may be used with its file system, Java, whether
the server forwards connections, how many of the hosts behind it can be used, how far
its clock is off, whether it has a route outward, by which way a job gets a network of its
own there, and what its administrator allows;
of queueing systems the queues with their limits, whether an account is needed, and
how pilots will get to the compute nodes. It submits nothing and leaves nothing
behind. It sends nothing to find out about routes: a firewall may still drop what
leaves. It looks for Java without your start files there (~/.bashrc), which workers
have too and --deep sees. What cannot be used is told with what to do about it.

With --deep it also runs a job of one small worker at each site that can be used,
and tells what that saw where it ran: the compute node, the cores it was granted,
scratch and Java there, and how it is connected. It waits for a queue as
long as --wait says.

Examples:
   zorilla sites check
   zorilla sites check --deep --site das --wait 30m

Exit status: 0 when every site can be used, 1 when one cannot, 2 for a mistake on
the command line or in the sites file.`

func sitesCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "sites",
		Usage:     "log in everywhere and tell what works there (sites check)",
		UsageText: "check [flags]",
		Subcommands: []*cli.Command{{
			Name:        "check",
			Usage:       "log in everywhere and tell what works there",
			UsageText:   "[flags]",
			Description: checkHelp,
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "sites", Usage: "the sites are in `FILE`", DefaultText: "as for run"},
				&cli.StringSliceFlag{Name: "site", Usage: "look only at `SITE`: one of the file by its name, or a URL such as ssh://me@host; may be repeated"},
				setFlag(),
				&cli.BoolFlag{Name: "deep", DisableDefaultText: true, Usage: "also run a small job at each site"},
				&cli.StringFlag{Name: "wait", Usage: "with --deep: wait for a queue at most `TIME`", DefaultText: "5m"},
				&cli.StringFlag{Name: "pilot", Usage: "with --deep: use `FILE` as the pilot binary", DefaultText: "$ZORILLA_PILOT, else found or built"},
				&cli.BoolFlag{Name: "json", DisableDefaultText: true, Usage: "print it as one line of JSON"},
			},
			Action: func(c *cli.Context) error { return checkSites(c, stdout, stderr) },
		}},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return usage("zorilla sites", "unknown command %q; there is sites check", c.Args().First())
			}
			return usage("zorilla sites check", "write zorilla sites check")
		},
	}
}

func checkSites(c *cli.Context, stdout, stderr *os.File) error {
	if err := noArguments(c); err != nil {
		return err
	}
	catalog := newCatalog()
	chosen, err := sites.Choose(provision.RulesOf(catalog), "", c.String("sites"), c.StringSlice("site"), c.StringSlice("set")...)
	if err != nil {
		return &usageError{err, ""}
	}
	o := check.Options{Access: sites.Access{Backends: catalog.Backends()}}
	screen := terminal.NewScreen(stdout, stderr, false)
	asker := terminal.NewAsker(screen)
	o.Ask, o.Notify = asker.Ask, func(text string) { screen.Printf("%s", text) }
	defer asker.Close()
	if !c.Bool("deep") && (c.IsSet("wait") || c.IsSet("pilot")) {
		return usage("zorilla sites check", "--wait and --pilot go with --deep")
	}
	ctx, stop := interruptible(c.Context, screen, asker, `left at once; "zorilla gc" removes what is left`)
	defer stop()
	wait := defaultProbeWait
	if c.IsSet("wait") {
		if wait, err = atLeast(time.Second)(c.String("wait")); err != nil {
			return usage("", "--wait: %w", err)
		}
	}
	if c.Bool("deep") {
		opts := check.ProbeOptions{
			Access:    o.Access,
			Pilot:     c.String("pilot"),
			SelfPilot: true,
			Version:   version(),
			Command:   commandLine(),
		}
		o.Probe = func(ctx context.Context, site *sites.Site) check.ProbeCheck {
			return check.ProbeSite(ctx, site, wait, opts)
		}
	}
	var found []check.SiteCheck // in the order in which the sites answered
	if !c.Bool("json") {
		t := newCheckTable(terminal.PlainFile{File: stdout}, chosen)
		o.Found = func(s check.SiteCheck) {
			if ctx.Err() == nil {
				found = append(found, s)
				t.add(s)
			}
		}
	}
	checks := check.Sites(ctx, chosen, o)
	for i, s := range checks {
		provision.NoteNetwork(chosen[i], s.Network)
	}
	for _, s := range found {
		printCheck(terminal.PlainFile{File: stdout}, s)
	}
	if ctx.Err() != nil {
		for _, s := range chosen {
			if !slices.ContainsFunc(found, func(f check.SiteCheck) bool { return f.Site == s.Name }) {
				fmt.Fprintf(stderr, "zorilla: site %s has not answered\n", s.Name)
			}
		}
		return exitStatus(record.ExitInterrupted)
	}
	if c.Bool("json") {
		line, err := json.Marshal(struct {
			V     int               `json:"v"`
			Sites []check.SiteCheck `json:"sites"`
		}{1, checks})
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "%s\n", line)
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

// defaultProbeWait is how long a probe waits for a queue.
const defaultProbeWait = 5 * time.Minute

// A checkTable has a row for each site, which is written as soon as the site has answered.
type checkTable struct {
	*terminal.Table
	least []int // minimum column widths, estimated in advance
}

func newCheckTable(out io.Writer, sites []*sites.Site) checkTable {
	t := checkTable{terminal.NewTable(out, "SITE", "USABLE", "LOGIN", "PLATFORM", "CORES", "MEMORY", "SCRATCH", "FORWARDS", "HOSTS", "CLOCK", "OUTBOUND", "NETWORK", "BY", "JAVA"), nil}
	if len(sites) > 1 {
		t.least = []int{0, 0, 0, len("linux/amd64"), 0, len("000 GB"), len("/tmp, 000 GB free, ext4"), 0, 0, 0, 0, 0, len("key ~/.ssh/id_ed25519")}
		for _, s := range sites {
			t.least[0] = max(t.least[0], len(s.Name))
			t.least[2] = max(t.least[2], len(s.URLs[0].Redacted()+" in 0.0 s"))
		}
	}
	return t
}

func (t checkTable) add(s check.SiteCheck) {
	t.Row(s.Site, yesNo(s.Usable), loginCell(s), dash(s.Platform), orDash(s.Cores), size(s.Memory), scratchCell(s),
		dash(s.Forwarding), hostsCell(s), clockCell(s), dash(s.Outbound), dash(s.Network), dash(s.By), javaCell(s))
	_ = t.Flush(t.least...)
}

// printCheck writes the problems, queues and notes of one site.
func printCheck(out io.Writer, s check.SiteCheck) {
	if len(s.Wrong)+len(s.Notes)+len(s.Behind) == 0 && s.Queue == nil && s.Probe == nil {
		return
	}
	fmt.Fprintf(out, "\n%s", s.Site)
	if q := s.Queue; q != nil {
		what := strings.TrimSpace(q.Scheduler + " " + q.Version)
		if q.Scheduler != "" && strings.HasPrefix(q.Version, q.Scheduler) {
			what = q.Version
		}
		fmt.Fprintf(out, ": %s", what)
		if q.AccountNeeded {
			fmt.Fprint(out, ", an account is needed")
		}
		if len(q.Accounts) > 0 {
			fmt.Fprintf(out, ", accounts %s", strings.Join(q.Accounts, ", "))
		}
	}
	fmt.Fprintln(out)
	for _, text := range s.Wrong {
		say(out, "not usable: "+text)
	}
	if s.Queue != nil && len(s.Queue.Queues) > 0 {
		printQueues(out, s.Queue.Queues)
	}
	if n := len(s.Behind); n > 0 {
		fmt.Fprintf(out, "  %d of %d %s can be used\n", usable(s.Behind), n, format.Plural(n, "host"))
	}
	for _, text := range s.Notes {
		say(out, text)
	}
	if s.Queue != nil && s.Host != "" && s.Probe == nil {
		fmt.Fprintln(out, "  the table has what its head node has; --deep looks at a compute node, which may differ")
	}
	if p := s.Probe; p != nil && p.Host != "" {
		printProbe(out, p)
	}
}

// printProbe writes what the probe's worker found on its host.
func printProbe(out io.Writer, p *check.ProbeCheck) {
	fmt.Fprintf(out, "  a worker ran on %s after %s: %d %s offered, %d %s to use, %s of scratch in %s, java %s", p.Host, terminal.Seconds(p.Waited),
		p.Slots, format.Plural(p.Slots, "slot"), p.Cores, format.Plural(p.Cores, "core"), size(p.Free), p.Scratch, javaVersions(p.Java))
	if p.Network != "" {
		fmt.Fprintf(out, ", network %s", p.Network)
	}
	switch {
	case p.Link != "" && p.Hub:
		fmt.Fprintf(out, "; its pilot had a %s link to the hub", p.Link)
	case p.Link != "":
		fmt.Fprintf(out, "; its pilot had a %s link to this machine", p.Link)
	}
	fmt.Fprintln(out)
}

func printQueues(out io.Writer, queues []check.QueueLimit) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "  QUEUE\tLIMIT\tNODES\tFREE\tSLOTS\tUSABLE")
	for _, q := range queues {
		name, limit, why := q.Name, "none known", "yes"
		if q.Default {
			name += " (default)"
		}
		if q.Walltime > 0 {
			limit = format.FormatDuration(time.Duration(q.Walltime * float64(time.Second)))
		}
		if !q.Usable {
			why = "no"
			if q.Why != "" {
				why += ": " + q.Why
			}
		}
		fmt.Fprintf(w, "  %s\t%s\t%s\t%d\t%s\t%s\n", name, limit, orDash(q.Nodes), q.Free, orDash(q.Slots), why)
	}
	_ = w.Flush()
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func orDash(n int) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

func size(n int64) string {
	if n == 0 {
		return "-"
	}
	return bytesize.Format(n)
}

func loginCell(s check.SiteCheck) string {
	if s.URL == "" {
		return "-"
	}
	return fmt.Sprintf("%s in %.1f s", s.URL, s.Login)
}

func scratchCell(s check.SiteCheck) string {
	if s.Scratch == "" {
		return "-"
	}
	text := fmt.Sprintf("%s, %s free", path.Dir(s.Scratch), bytesize.Format(s.Free))
	if s.Kind != "" {
		text += ", " + s.Kind
	}
	return text
}

// usable counts the hosts that can be used.
func usable(hosts []check.HostCheck) (n int) {
	for _, h := range hosts {
		if h.Error == "" {
			n++
		}
	}
	return n
}

func hostsCell(s check.SiteCheck) string {
	if len(s.Behind) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d of %d", usable(s.Behind), len(s.Behind))
}

// clockCell formats the offset of a site's clock. Less than a second is within the measurement error.
func clockCell(s check.SiteCheck) string {
	switch off := time.Duration(s.ClockOffset * float64(time.Second)); {
	case s.Platform == "":
		return "-"
	case off.Abs() < time.Second:
		return "right"
	case off.Abs() < time.Minute:
		return fmt.Sprintf("%+.0f s", s.ClockOffset)
	default:
		return fmt.Sprintf("%+.0f min", off.Minutes())
	}
}

// say writes a sentence about a site, in lines that fit the terminal if there is one.
func say(out io.Writer, text string) {
	text = strings.ReplaceAll(text, "\n", "\n    ")
	width := terminal.WidthOf(out)
	if width == 0 {
		fmt.Fprintf(out, "  %s\n", text)
		return
	}
	var b strings.Builder
	help.Wrap(&b, text, "  ", "    ", width)
	_, _ = io.WriteString(out, b.String())
}

func javaCell(s check.SiteCheck) string {
	if len(s.Java) == 0 && len(s.JavaModules) > 0 {
		return "module " + s.JavaModules[0]
	}
	return javaVersions(s.Java)
}

func javaVersions(found []check.JavaCheck) string {
	var versions []string
	for _, j := range found {
		versions = append(versions, j.Version)
	}
	return dash(strings.Join(versions, ", "))
}
