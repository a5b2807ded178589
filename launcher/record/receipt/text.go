package receipt

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// receiptWidth is the width in characters at which a receipt's lines are wrapped.
const receiptWidth = 78

// Text returns the receipt as a human-readable document. Lines are wrapped to fit 80 columns where
// possible.
func (r Receipt) Text() string {
	w := &receiptWriter{zone: time.UTC}
	w.head(r)
	for _, s := range r.Sites {
		w.site(r, s)
	}
	w.total(r)
	return w.b.String()
}

// receiptWriter writes labelled paragraphs.
type receiptWriter struct {
	b    strings.Builder
	zone *time.Location
}

// labelWidth is the width of the column of labels.
const labelWidth = 11

// row writes a label and, beside it, a text that may take several lines.
func (w *receiptWriter) row(indent int, label, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	pad := strings.Repeat(" ", indent)
	first := pad + fmt.Sprintf("%-*s", labelWidth, label)
	rest := pad + strings.Repeat(" ", labelWidth)
	w.wrap(first, rest, text)
}

// item writes a line of a list.
func (w *receiptWriter) item(indent int, format string, args ...any) {
	pad := strings.Repeat(" ", indent)
	w.wrap(pad+"- ", pad+"    ", fmt.Sprintf(format, args...))
}

// wrap breaks a text between words; a word is never broken.
func (w *receiptWriter) wrap(first, rest, text string) {
	format.Wrap(&w.b, text, first, rest, receiptWidth)
}

func (w *receiptWriter) line(text string) { w.b.WriteString(text + "\n") }

func (w *receiptWriter) head(r Receipt) {
	title := "Receipt for run " + r.Run
	w.line(title)
	w.line(strings.Repeat("=", len(title)))
	w.line("")

	if len(r.Command) > 0 {
		w.row(0, "What", "%s", printable(shellquote.JoinReadable(r.Command)))
	}
	if r.App != "" && r.Workers > 0 { // skip the row for a long-lived session, which has no application of its own
		n := r.Workers
		what := "worker"
		if r.Tasks > 0 {
			n = r.Tasks
			what = "task"
		}
		w.row(0, "", "program %s, %d %s", printable(path.Base(strings.ReplaceAll(r.App, `\`, "/"))), n, format.Plural(n, what))
	}

	if r.User != "" || r.Machine != "" {
		w.row(0, "Who", "%s on the machine %s%s", cmp.Or(printable(r.User), "an unknown user"), cmp.Or(printable(r.Machine), "(unknown)"), dirText(r.Dir))
	}
	for i, address := range r.Listen {
		w.row(0, label(i, "Port"), "that machine accepted the run's pilots at %s (--listen)", printable(address))
	}

	w.row(0, "When", "%s", w.period(r))
	w.row(0, "Outcome", "%s", outcomeText(r))
	w.row(0, "Written", "%s, by zorilla%s", w.moment(r.Written), versionText(r.Version))
	for _, text := range r.ReadErrors {
		w.row(0, "Missing", "%s", printable(text))
	}
}

func dirText(dir string) string {
	if dir == "" {
		return ""
	}
	return ", in " + printable(dir)
}

func versionText(v string) string {
	if v == "" {
		return ""
	}
	return " " + v
}

func (w *receiptWriter) moment(t time.Time) string {
	if t.IsZero() {
		return "at an unknown time"
	}
	return t.In(w.zone).Format("2006-01-02 15:04:05 MST")
}

// clock formats only the time of day, because the receipt's header gives the date.
func (w *receiptWriter) clock(t time.Time) string { return t.In(w.zone).Format("15:04:05") }

func (w *receiptWriter) period(r Receipt) string {
	switch {
	case r.State == record.RunRunning:
		return fmt.Sprintf("since %s (%s), still running", w.moment(r.Started), durationText(r.Written.Sub(r.Started)))
	case r.Ended.IsZero():
		return fmt.Sprintf("from %s; the end was not recorded", w.moment(r.Started))
	}
	return fmt.Sprintf("from %s to %s (%s)", w.moment(r.Started), w.moment(r.Ended), durationText(r.Ended.Sub(r.Started)))
}

func outcomeText(r Receipt) string {
	switch r.State {
	case record.RunRunning:
		return "still running; the figures below are provisional"
	case record.RunDead:
		return "the launcher was killed before it could clean up"
	case record.RunState(record.OutcomeOK):
		return "succeeded"
	}

	outcome := record.OutcomeText(record.Outcome(r.State), false)
	if r.Incomplete {
		outcome = "incomplete"
	}
	text := fmt.Sprintf("%s, exit status %d", outcome, r.Exit)
	if r.Error != "" {
		text += ": " + printable(r.Error)
	}
	return text
}

func (w *receiptWriter) site(r Receipt, s Site) {
	w.line("")
	title := "Site " + printable(s.Site)
	w.line(title)
	w.line(strings.Repeat("-", len(title)))

	for i, u := range s.URLs {
		w.row(0, label(i, "Reached by"), "%s", printable(u))
	}
	for i, text := range w.logins(s) {
		w.row(0, label(i, "Logins"), "%s", text)
	}
	if s.Guest != "" {
		w.row(0, "Guest", "joined by invitation, and called itself %s", printable(s.Guest))
	}

	w.row(0, "Left", "%s", w.checkText(r, s))
	for _, t := range s.Resources {
		if t.Leftover && s.Check != Running {
			w.item(labelWidth, "%s", resourceText(t))
		}
	}
	for _, t := range s.Resources {
		if t.Kind == record.KindOut {
			w.item(labelWidth, "kept as requested (--out): %s", resourceText(t))
		} else if t.Kept {
			w.item(labelWidth, "retained for later runs, until zorilla gc --packages: %s", resourceText(t))
		}
	}

	for i, text := range uncheckedTexts(s) {
		w.row(0, label(i, "Unchecked"), "%s", text)
	}
	for i, sandbox := range s.Sandboxes {
		w.row(0, label(i, "Sandbox"), "%s", sandbox)
	}

	if s.Allocated > 0 {
		w.row(0, "Cores", "%s", coresText(s.Usage))
	}
	if s.Estimated {
		w.row(0, "", "%.3g core hours, estimated for the time while this machine was away", s.CoreHours)
	} else if s.CoreHours > 0 {
		w.row(0, "", "%.3g core hours, according to the scheduler's jobs", s.CoreHours)
	}
	if s.Cost > 0 {
		w.row(0, "Cost", "at most %v before tax, at on-demand prices", money(s.Cost))
	}
	if s.Guest == "" { // the bytes are those of logins
		w.row(0, "Bytes", "%s sent to the site, %s received", bytesize.Format(s.Up), bytesize.Format(s.Down))
	}

	w.list("Rented", w.resources(s, record.KindRented))
	w.list("Batch jobs", w.resources(s, record.KindJob))
	w.list("Processes", w.resources(s, record.KindShell, record.KindHub, record.KindPilot))
	w.list("Files", append(w.resources(s, record.KindDir, record.KindFile, record.KindBinary, record.KindSocket, record.KindResults, record.KindOut, record.KindLocalDir, record.KindCache, record.KindNodeCaches), w.operations(s, gat.OpPut, gat.OpGet, gat.OpRemove)...))
	w.list("Ports", w.ports(s))
	w.list("Commands", w.operations(s, gat.OpRun, gat.OpRunInside, gat.OpCommand))
	w.list("Requests", w.operations(s, gat.OpSubmit, gat.OpStatus, gat.OpCancel, gat.OpFindJobs, gat.OpDescribe, gat.OpRender, gat.OpForward))
}

func money(dollars float64) iaas.Money { return iaas.Money(dollars * float64(iaas.Dollar)) }

func coresText(u Usage) string {
	return fmt.Sprintf("%s core-seconds used by workers, %s idle, %s allocated in total", amount(u.Used), amount(u.Idle), amount(u.Allocated))
}

// amount formats a number with one decimal below 100, and with none above.
func amount(x float64) string {
	if x < 99.95 {
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

// durationText formats a duration, with one decimal if it is below ten seconds.
func durationText(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return format.FormatDuration(d)
}

func label(i int, text string) string {
	if i > 0 {
		return ""
	}
	return text
}

func (w *receiptWriter) list(title string, items []string) {
	if len(items) == 0 {
		return
	}
	w.line(title)
	for _, text := range items {
		w.item(2, "%s", text)
	}
}

// logins describes the logins to a site: their number and their authentication.
func (w *receiptWriter) logins(s Site) (texts []string) {
	behind := 0
	by := ""
	for _, op := range s.Operations {
		good := op.Count - op.Failed
		if op.Op != gat.OpLogIn || good <= 0 {
			continue
		}
		if op.Host != "" {
			behind = behind + good
			by = op.Detail
			continue
		}
		text := fmt.Sprintf("%d to %s", good, printable(op.URL))
		if op.Detail != "" {
			text += ", using " + printable(op.Detail)
		}
		texts = append(texts, text+", "+w.when(op))
	}

	if behind > 0 {
		text := fmt.Sprintf("%d to hosts behind the login host", behind)
		if by != "" {
			text += ", using " + printable(by)
		}
		texts = append(texts, text)
	}

	for _, op := range s.Operations {
		if op.Op == gat.OpLogIn && op.Failed > 0 {
			texts = append(texts, fmt.Sprintf("%d refused or failed%s: %s", op.Failed, onHost(op.Host), printable(op.Error)))
		}
	}
	return texts
}

func onHost(host string) string {
	if host == "" {
		return ""
	}
	return " on " + printable(host)
}

// when describes when an operation took place.
func (w *receiptWriter) when(op record.OperationCount) string {
	switch {
	case op.First.IsZero():
		return "at an unknown time"
	case op.Count == 1 || op.Last.Sub(op.First) < time.Second:
		return "at " + w.clock(op.First)
	}
	return fmt.Sprintf("from %s to %s", w.clock(op.First), w.clock(op.Last))
}

// checkText describes what remains at a site, and how that was checked.
func (w *receiptWriter) checkText(r Receipt, s Site) string {
	if s.Guest != "" {
		return "not checked; the guest's own zorilla removes the run's files when it leaves"
	}

	who := "the final cleanup"
	how := "searched for the run's directory and processes"
	for _, t := range s.Resources {
		if t.Evidence == record.RemovedByGC {
			who = "zorilla gc"
		}
		if t.Kind == record.KindJob {
			how = "queried the scheduler for the run's jobs, and searched for the run's directory and processes"
		}
	}
	if len(unchecked(s.Resources)) > 0 {
		how = "queried the scheduler for the run's jobs, but could not inspect any host of the site"
	}
	if slices.ContainsFunc(s.Resources, func(t Resource) bool { return t.Kind == record.KindOrder }) {
		how = "queried the cloud provider for all resources with the run's tag"
	}

	switch s.Check {
	case Running:
		return "the run is still active and uses the resources listed below"
	case NothingCreated:
		return "nothing; the run created nothing at this site"
	case Clean:
		what := "nothing"
		if len(s.Unconfirmed) > 0 {
			what = "possibly files on the nodes named below, and nothing else"
		}
		return fmt.Sprintf("%s. Checked at %s by %s, which %s", what, w.clock(s.Checked), who, how)
	case Unknown:
		return "unknown, because part of the ledger cannot be read"
	}

	text := "the following resources may remain"
	if s.Error != "" {
		text += " (" + printable(s.Error) + ")"
	}
	return text + ". Processes exit when their lease expires. \"zorilla gc " + r.Run + "\" removes everything"
}

// resources describes the site's resources of the given kinds.
func (w *receiptWriter) resources(s Site, kinds ...record.Kind) (texts []string) {
	for _, t := range s.Resources {
		if !slices.Contains(kinds, t.Kind) {
			continue
		}
		text := resourceText(t) + ", from " + w.clock(t.Created)
		if !t.Confirmed {
			text += " (creation not confirmed)"
		}
		if !t.Removed.IsZero() {
			text += ", removed at " + w.clock(t.Removed)
		} else if t.Evidence != "" {
			text += ", removed"
		}
		texts = append(texts, text)
	}
	return texts
}

// maxIDs is the maximum number of job IDs listed in one item.
const maxIDs = 200

func resourceText(t Resource) string {
	ids := shortlist.Of(t.IDs, maxIDs)
	var text string
	switch t.Kind {
	case record.KindJob:
		text = cmp.Or(ids, "ID unknown") + ", named " + t.Name
	case record.KindShell:
		text = "a job on the login node for running commands (" + cmp.Or(ids, "ID unknown") + ", named " + t.Name + ")"
	case record.KindOrder:
		text = "the cloud request " + t.Name
	case record.KindRented:
		text = t.Name + " " + ids
		if t.Cost > 0 {
			text += fmt.Sprintf(" (%s, at most %v)", t.Type, money(t.Cost))
		}
	case record.KindHub:
		text = "a hub, at the lowest priority (" + cmp.Or(ids, "ID unknown") + ")"
	case record.KindPilot:
		text = "a pilot (" + cmp.Or(ids, "ID unknown") + ")"
	case record.KindDir:
		text = "the directory " + cmp.Or(t.Path, "of the run, in the scratch directory")
	case record.KindCache:
		text = "the cache in " + t.Path
	case record.KindNodeCaches:
		text = "a cache on each compute node that does not share the head node's: " + cmp.Or(strings.Join(t.Nodes, ", "), "none so far")
	case record.KindOut:
		text = "the output directory " + t.Path
	case record.KindBinary:
		text = "the pilot executable " + t.Path
	default:
		text = string(t.Kind) + " " + t.Path
	}

	return printable(text) + onHost(t.Host)
}

// ports describes the ports that hubs opened.
func (w *receiptWriter) ports(s Site) (texts []string) {
	for _, op := range s.Operations {
		if op.Op == record.OpListen {
			texts = append(texts, fmt.Sprintf("%s of the hub%s, from %s until the hub ended", printable(op.Detail), onHost(op.Host), w.clock(op.First)))
		}
	}
	return texts
}

// operations describes the site's operations of the given kinds.
func (w *receiptWriter) operations(s Site, ops ...gat.Op) (texts []string) {
	for _, op := range s.Operations {
		if !slices.Contains(ops, op.Op) {
			continue
		}

		var b strings.Builder
		if op.Count != 1 {
			fmt.Fprintf(&b, "%d times ", op.Count)
		}
		switch op.Op {
		case gat.OpRun, gat.OpCommand: // the detail is the command itself
		case gat.OpRunInside:
			b.WriteString("inside a job: ")
		default:
			b.WriteString(string(op.Op) + " ")
		}

		b.WriteString(cmp.Or(printable(op.Detail), "of jobs"))
		if len(op.Jobs) > 0 && op.Op != gat.OpRunInside {
			fmt.Fprintf(&b, " (%s)", printable(strings.Join(op.Jobs, ", ")))
		}
		fmt.Fprintf(&b, "%s, %s", onHost(op.Host), w.when(op))
		if op.Up > 0 || op.Down > 0 {
			fmt.Fprintf(&b, ", %s sent, %s received", bytesize.Format(op.Up), bytesize.Format(op.Down))
		}

		switch {
		case op.Failed > 0 && op.Failed == op.Count:
			fmt.Fprintf(&b, ", failed: %s", printable(op.Error))
		case op.Failed > 0:
			fmt.Fprintf(&b, ", %d failed, last error: %s", op.Failed, printable(op.Error))
		}
		if op.Open > 0 {
			b.WriteString(", still in progress when the record was written")
		}

		texts = append(texts, b.String())
	}
	return texts
}

// inputs writes the amount of input data that crossed each link.
func (w *receiptWriter) inputs(f *record.FilesSent) {
	w.row(0, "Inputs", "%s of files and packages sent", bytesize.Format(f.Size))
	for _, l := range f.Links {
		way := fmt.Sprintf("from %s to %s", cmp.Or(l.From, "the launcher"), l.To)
		if l.From == l.To {
			way = "within " + l.To
		}
		w.item(labelWidth, "%s: %.2f copies in %s", way, l.Copies, bytesize.Format(l.Bytes))
	}
}

func (w *receiptWriter) total(r Receipt) {
	t := r.Total
	w.line("")
	w.line("Total")
	w.line("-----")

	w.row(0, "Sites", "%d", len(r.Sites))
	w.row(0, "Logins", "%d succeeded, %d refused or failed", t.Logins, t.Refused)
	w.row(0, "Commands", "%d, and %d batch %s", t.Commands, t.Jobs, format.Plural(t.Jobs, "job"))
	w.row(0, "Bytes", "%s sent, %s received", bytesize.Format(t.Up), bytesize.Format(t.Down))
	if r.Files != nil {
		w.inputs(r.Files)
	}
	w.row(0, "Cores", "%s", coresText(t))
	if r.HeldIdle >= 0.05 {
		w.row(0, "", "%s of the idle core-seconds were reserved for workers that waited for other workers", amount(r.HeldIdle))
	}

	left := 0
	for _, s := range r.Sites {
		for _, resource := range s.Resources {
			if resource.Leftover {
				left++
			}
		}
	}
	switch {
	case r.State == record.RunRunning:
		w.row(0, "Left", "the run is still active")
	case left > 0:
		w.row(0, "Left", "%d %s may remain", left, format.Plural(left, "resource"))
	case len(r.ReadErrors) > 0:
		w.row(0, "Left", "nothing known, but see \"Missing\" above")
	case slices.ContainsFunc(r.Sites, func(s Site) bool { return len(uncheckedTexts(s)) > 0 }):
		w.row(0, "Left", "nothing known, but see \"Unchecked\" above")
	case slices.ContainsFunc(r.Sites, func(s Site) bool { return s.Guest != "" }):
		w.row(0, "Left", "nothing at your own sites; guests were not checked")
	default:
		w.row(0, "Left", "nothing")
	}
}

// printable replaces control characters and invalid UTF-8, so that s is safe to print on a terminal.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || (c >= 0x7f && c < 0xa0) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(s, "?"))
}

// uncheckedTexts describes everything at a site that could not be checked for leftovers.
func uncheckedTexts(s Site) []string {
	if len(s.Unconfirmed) == 0 {
		return s.Unchecked
	}
	text := "files of the run on " + printable(strings.Join(s.Unconfirmed, ", ")) + ", where a pilot did not confirm its cleanup"
	return append([]string{text}, s.Unchecked...)
}
