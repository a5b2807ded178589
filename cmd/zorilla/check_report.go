package main

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// reportWidth is the maximum width of the output of sites check, in columns.
const reportWidth = 100

// A checkTable has a row for each site, which is written as soon as the site has answered. The widths of
// its columns are therefore fixed in advance, and longer cells are truncated.
type checkTable struct {
	table  *terminal.Table
	widths []int
	types  map[string]string // the TYPE column (scheduler or URL scheme) by site name, as far as it is known without a login
}

func newCheckTable(out io.Writer, list []*sites.Site) checkTable {
	const maxType = 8
	t := checkTable{
		table: terminal.NewTable(out, "SITE", "USABLE", "TYPE", "PLATFORM", "CORES", "MEMORY", "SCRATCH", "PYTHON", "JAVA", "SANDBOX"),
		types: make(map[string]string),
	}

	name := len("SITE")
	kind := len("slurm")
	platform := len("linux/amd64")
	for _, s := range list {
		t.types[s.Name] = cmp.Or(s.Kind.Queue, s.URLs[0].Scheme)
		name = max(name, len(s.Name))
		kind = max(kind, min(len(t.types[s.Name]), maxType))
		if s.Kind.Here {
			platform = max(platform, len(runtime.GOOS+"/"+runtime.GOARCH))
		}
	}

	t.widths = []int{name, len("USABLE"), kind, platform, len("CORES"), len("99.9 GB"), len("SCRATCH"), len("3.12.10")}
	sandbox := len(wire.SandboxNamespaces)
	java := reportWidth - sandbox - len("  ")
	for _, width := range t.widths {
		java -= width + len("  ")
	}
	t.widths = append(t.widths, max(len("JAVA"), min(java, len("17.0.15"))), sandbox)
	return t
}

func (t checkTable) add(s check.SiteCheck) {
	cells := []string{
		s.Site,
		yesNo(s.Usable),
		cmp.Or(s.Scheduler, t.types[s.Site]),
		dash(s.Platform),
		orDash(s.Cores),
		size(s.Memory),
		size(s.Free),
		dash(s.Python),
		javaVersion(s.Java),
		dash(s.Sandbox),
	}
	for i, cell := range cells {
		cells[i] = terminal.CutTo(cell, t.widths[i])
	}

	t.table.Row(cells...)
	_ = t.table.Flush(t.widths...)
}

// printCheck writes the problems, warnings and queues of one site. With verbose it also writes all details.
func printCheck(out io.Writer, s check.SiteCheck, verbose bool) {
	notes := s.Warnings
	if verbose {
		notes = s.Notes
	}
	nothingToShow := len(s.Problems)+len(notes)+len(s.InnerHosts) == 0 && s.Queue == nil && s.Probe == nil
	if !verbose && nothingToShow {
		return
	}

	fmt.Fprintln(out)
	printWrapped(out, "", headingOf(s))
	for _, problem := range s.Problems {
		printWrapped(out, "  ", "not usable: "+problem.Text, problem.Hints...)
	}
	if s.Queue != nil && len(s.Queue.Queues) > 0 {
		printQueues(out, s.Queue.Queues)
	}

	if n := len(s.InnerHosts); n > 0 {
		fmt.Fprintf(out, "  %d of %d %s can be used\n", usable(s.InnerHosts), n, format.Plural(n, "host"))
	}
	if verbose {
		printDetails(out, s)
	}

	for _, note := range notes {
		printWrapped(out, "  ", note.Text, note.Hints...)
	}
	if s.Queue != nil && s.Host != "" && s.Probe == nil {
		printWrapped(out, "  ", "the first table describes the login node; --deep checks a compute node")
	}
	if p := s.Probe; p != nil && p.Host != "" {
		printProbe(out, p, verbose)
	}
}

// headingOf returns the name of a site, followed by its scheduler and accounts.
func headingOf(s check.SiteCheck) string {
	q := s.Queue
	if q == nil {
		return s.Site
	}
	text := s.Site + ": " + schedulerOf(q)
	if q.AccountNeeded {
		text += ", requires an account"
	}
	if len(q.Accounts) > 0 {
		text += ", accounts " + strings.Join(q.Accounts, ", ")
	}
	return text
}

// schedulerOf returns the name and version of a scheduler.
func schedulerOf(q *check.QueueCheck) string {
	if q.Scheduler != "" && strings.HasPrefix(q.Version, q.Scheduler) {
		return q.Version
	}
	return strings.TrimSpace(q.Scheduler + " " + q.Version)
}

// printDetails writes the facts about a site's login host that the table omits.
func printDetails(out io.Writer, s check.SiteCheck) {
	detail := func(label, value string) {
		if value != "" {
			printWrapped(out, "  ", label+": "+value)
		}
	}

	if s.URL != "" {
		detail("login", fmt.Sprintf("%s in %.1f s", s.URL, s.Login))
	}
	detail("authentication", s.AuthMethod)
	if s.Scratch != "" {
		detail("scratch", strings.TrimSuffix(fmt.Sprintf("%s, %s free, %s", path.Dir(s.Scratch), size(s.Free), s.Kind), ", "))
	}
	if s.Platform != "" {
		detail("clock", clockText(s.ClockOffset))
	}
	detail("ssh port forwarding", s.Forwarding)
	detail("route to the internet", map[string]string{"route": "yes", "none": "no"}[s.Outbound])
	detail("private network for jobs", s.Network)

	for _, java := range s.Java {
		detail("java", java.Version+" in "+java.Path)
	}
	detail("java modules", strings.Join(s.JavaModules, ", "))
}

// printProbe writes what the test job of "sites check --deep" found on its host.
func printProbe(out io.Writer, p *check.ProbeCheck, verbose bool) {
	printWrapped(out, "  ", fmt.Sprintf("a worker ran on %s after %s: %d %s offered, %d %s available",
		p.Host, terminal.Seconds(p.Waited), p.Slots, format.Plural(p.Slots, "slot"), p.Cores, format.Plural(p.Cores, "core")))
	printWrapped(out, "  ", fmt.Sprintf("that host has Python %s, Java %s, and %s of scratch in %s",
		cmp.Or(p.Python, "-"), javaVersion(p.Java), size(p.Free), p.Scratch))
	for _, text := range p.Verified {
		printWrapped(out, "  ", text)
	}

	if !verbose {
		return
	}
	if p.Sandbox != "" {
		printWrapped(out, "  ", "sandbox on that host: "+format.SandboxLevel(wire.SandboxLevel(p.Sandbox)))
	}
	if p.Network != "" {
		printWrapped(out, "  ", "private network for jobs on that host: "+p.Network)
	}
	switch {
	case p.Link != "" && p.Hub:
		fmt.Fprintf(out, "  its pilot had a %s link to the hub\n", p.Link)
	case p.Link != "":
		fmt.Fprintf(out, "  its pilot had a %s link to this machine\n", p.Link)
	}
}

func printQueues(out io.Writer, queues []check.QueueLimit) {
	var b strings.Builder
	table := terminal.NewTable(&b, "QUEUE", "LIMIT", "NODES", "FREE SLOTS", "ALL SLOTS", "USABLE")
	for _, q := range queues {
		name := terminal.CutTo(q.Name, reportWidth/3)
		why := yesNo(q.Usable)
		if q.Default {
			name += " (default)"
		}
		if !q.Usable {
			why += format.Because(q.Reason)
		}

		free := fmt.Sprint(q.Free)
		if q.Slots == 0 {
			free = orDash(q.Free) // the scheduler does not count slots, so 0 means unknown
		}
		table.Row(name, limitOf(q), orDash(q.Nodes), free, orDash(q.Slots), why)
	}
	_ = table.Flush() // a strings.Builder cannot fail

	for line := range strings.Lines(b.String()) {
		fmt.Fprintln(out, terminal.CutTo("  "+strings.TrimSuffix(line, "\n"), widthFor(out)))
	}
}

func limitOf(q check.QueueLimit) string {
	if q.Walltime <= 0 {
		return "unknown"
	}
	return format.FormatDuration(time.Duration(q.Walltime * float64(time.Second)))
}

// printWrapped writes a message with an indentation, and each of its hints on a new line.
func printWrapped(out io.Writer, indent, text string, hints ...string) {
	var b strings.Builder
	format.Wrap(&b, text, indent, indent+"  ", widthFor(out))

	for _, h := range hints {
		h = usershell.Current().Requote(h)
		first := indent + "  hint: "
		rest := indent + "    "
		// A hint often ends with a command, so break a long hint before its last clause.
		if i := strings.LastIndex(h, ", "); i >= 0 && len(first+h) > widthFor(out) {
			format.Wrap(&b, h[:i+1], first, rest, widthFor(out))
			h = h[i+1:]
			first = rest
		}
		format.Wrap(&b, h, first, rest, widthFor(out))
	}
	fmt.Fprint(out, b.String())
}

// widthFor returns reportWidth, or the width of the terminal out if that is less.
func widthFor(out io.Writer) int {
	return min(cmp.Or(terminal.WidthOf(out), reportWidth), reportWidth)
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

// usable counts the hosts that can be used.
func usable(hosts []check.HostCheck) (n int) {
	for _, h := range hosts {
		if h.Error == "" {
			n++
		}
	}
	return n
}

// clockText formats the offset of a site's clock. Less than a second is within the measurement error.
func clockText(seconds float64) string {
	switch off := time.Duration(seconds * float64(time.Second)); {
	case off.Abs() < time.Second:
		return "correct"
	case off.Abs() < time.Minute:
		return fmt.Sprintf("%+.0f s", seconds)
	default:
		return fmt.Sprintf("%+.0f min", off.Minutes())
	}
}

// javaVersion returns the version of the Java runtime that a worker would find first, without its build
// number.
func javaVersion(found []check.JavaCheck) string {
	if len(found) == 0 {
		return "-"
	}
	version, _, _ := strings.Cut(found[0].Version, "_")
	return version
}
