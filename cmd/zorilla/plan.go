package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

const planHelp = `Takes the flags of "zorilla run", and shows what is sent, what is started at each site, and
what it can cost. For a sweep, it shows the commands of the first five tasks. plan changes
nothing, and logs in only to list the files of --each or --table at a site.

-v also shows how many workers fit at each site, which files are copied to which host and
when they are removed, and which ports are opened. It lists Zorilla's own scripts with the
SHA-256 digests that receipts use. In paths, SESSION stands for the name of the run, and UID
for your user ID at the site.

Examples:
   zorilla plan --site das --array 1-300 python3 sim.py {}
   zorilla plan --json --site das -n 4 ./simulate | jq .

Exit status: 0; 2 for a mistake in the command or in the sites file; 3 if the job does not
fit at the sites.`

func planCommand(stdout *os.File) *cli.Command {
	var r workload.Request
	flags := jobFlags(&r)
	return &cli.Command{
		Name:        "plan",
		Usage:       "show what a run would do, without doing it",
		UsageText:   "[flags] COMMAND [ARG...]",
		Description: planHelp,
		Flags: flags.definitions(
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "show every step, port and script"},
			&cli.BoolFlag{Name: "json", Usage: "print the plan as one line of JSON"},
			&cli.BoolFlag{Name: "scripts", Usage: "like -v, and also print the text of the scripts"},
		),
		Action: func(ctx context.Context, c *cli.Command) error {
			r.Spec.Command = c.Args().Slice()
			if err := flags.apply(c); err != nil {
				return err
			}
			return showPlan(ctx, c, r, stdout)
		},
	}
}

func showPlan(ctx context.Context, c *cli.Command, r workload.Request, stdout *os.File) error {
	cfg := configOf(r)
	cfg.Stdin = os.Stdin
	cfg.Ask = newTerminalDisplay(workload.View{Quiet: true}, stdout, os.Stderr).ask
	p, err := frontend.Plan(ctx, cfg, r.Spec)
	if refused, ok := errors.AsType[*workload.ScriptError](err); ok && !c.Bool("json") {
		printDirectives(terminal.PlainFile{File: stdout}, refused.Directives)
	}
	if err != nil {
		return addHints(c, r, err)
	}

	out := terminal.PlainFile{File: stdout}
	switch {
	case c.Bool("json"):
		err := printJSONLine(stdout, struct {
			V int `json:"v"`
			*provision.Plan
			Capacity []sites.SiteCapacity `json:"capacity"`
		}{jsonVersion, p, notNull(p.Capacity.Sites)})
		if err != nil {
			return err
		}
	case c.Bool("verbose") || c.Bool("scripts"):
		printPlannedJob(out, p)
		printAllSteps(out, p, c.Bool("scripts"))
		printScripts(out, p.Scripts, c.Bool("scripts"))
	default:
		printPlannedJob(out, p)
		printMainSteps(out, p)
	}

	if err := p.Capacity.Err(); err != nil {
		return err
	}
	return nil
}

// minCopySize is the size in bytes above which the plan mentions each worker's copy of the inputs.
const minCopySize = 1_000_000

// printPlannedJob writes the part of a plan that is about the job as a whole, including all notes and warnings.
func printPlannedJob(out io.Writer, p *provision.Plan) {
	fmt.Fprintf(out, "%s: %s, ", p.App, p.Kind)
	if p.Tasks > 0 {
		fmt.Fprintf(out, "%d %s", p.Tasks, format.Plural(p.Tasks, "task"))
	} else {
		fmt.Fprintf(out, "%d %s", p.Workers, format.Plural(p.Workers, "worker"))
	}
	if p.Workers < p.Tasks {
		fmt.Fprintf(out, "; at most %d at once", p.Workers)
	}
	if p.Tasks == 0 && p.Min < p.Workers {
		fmt.Fprintf(out, " (at least %d)", p.Min)
	}
	fmt.Fprintf(out, "; %s of input files for each host\n", bytesize.Format(p.Inputs))

	for _, c := range p.Commands {
		printSteps(out, fmt.Sprintf("task %d: %s", c.Task, c.Command))
	}
	if more := p.Tasks - len(p.Commands); more > 0 {
		fmt.Fprintf(out, "  and %d more\n", more)
	}

	if p.InputsSummary != "" {
		fmt.Fprintf(out, "%s\n", p.InputsSummary)
	}
	if p.InPlace {
		fmt.Fprintln(out, "when the run ends, its files are put where a local run would have written them")
	}
	if p.OnEnd {
		fmt.Fprintln(out, "the --on-end command runs on this machine when the run ends")
	}
	if p.Copies > minCopySize {
		fmt.Fprintf(out, "disk space on each host: %s, plus up to %s for each worker unless the file system can clone files\n", bytesize.Format(p.Inputs), bytesize.Format(p.Copies))
	}
	for _, text := range p.Notes {
		fmt.Fprintln(out, text)
	}

	if len(p.Directives) > 0 {
		fmt.Fprintln(out)
		printDirectives(out, p.Directives)
	}
}

// printMainSteps writes the short form of the sites' plans.
func printMainSteps(out io.Writer, p *provision.Plan) {
	for i, s := range p.Sites {
		c := p.Capacity.Sites[i]
		room := ""
		if c.Known {
			room = fmt.Sprintf(" has room for %d %s", c.Workers, format.Plural(c.Workers, "worker"))
		}
		fmt.Fprintf(out, "\nsite %s%s%s\n", s.Site, room, format.Because(c.Reason))

		printSteps(out, s.MainSteps...)
		if q := s.Queue; q != nil && q.Script != "" {
			if submit := commandStep("submit", q.Submit); !strings.Contains(submit, "\n") {
				printSteps(out, submit)
			}
		}
	}
	fmt.Fprintln(out, "hint: add -v to see every step, port and script")
}

func printSteps(out io.Writer, steps ...string) {
	for _, step := range steps {
		fmt.Fprintf(out, "  %s\n", strings.ReplaceAll(step, "\n", "\n    "))
	}
}

// commandStep describes a command of a scheduler.
func commandStep(purpose string, argv []string) string {
	return purpose + ": " + strings.TrimSpace(shellquote.JoinReadable(argv))
}

// printAllSteps writes the long form of the sites' plans. If scripts is set, it appends the job scripts, which
// have hundreds of lines.
func printAllSteps(out io.Writer, p *provision.Plan, scripts bool) {
	fmt.Fprintf(out, "\n%s\n", p.Capacity.Table())
	for _, s := range p.Sites {
		fmt.Fprintf(out, "\n%s\n", s.Site)
		printSteps(out, s.Steps...)
		switch local := strings.HasPrefix(s.URLs[0], "local:"); {
		case s.Hub != nil:
			fmt.Fprintf(out, "  hub: %v\n", s.Hub)
		case !local:
			fmt.Fprintln(out, "  hub: none")
		}

		if s.Policy != "" {
			fmt.Fprintf(out, "  policy: %s\n", s.Policy)
		}
		for _, port := range s.Ports {
			fmt.Fprintf(out, "  port: %s\n", port)
		}

		if q := s.Queue; q != nil && q.Script != "" {
			printSteps(out, commandStep("submit", q.Submit), commandStep("status", q.Status), commandStep("cancel", q.Cancel))
			if !scripts {
				fmt.Fprintf(out, "  script: %d lines\n  hint: add --scripts to print it\n", strings.Count(q.Script, "\n")+1)
			}
		}
	}

	for _, s := range p.Sites {
		if q := s.Queue; scripts && q != nil && q.Script != "" {
			fmt.Fprintf(out, "\nscript for %s\n", s.Site)
			for line := range strings.Lines(q.Script) {
				fmt.Fprintf(out, "  | %s", line)
			}
			if !strings.HasSuffix(q.Script, "\n") {
				fmt.Fprintln(out)
			}
		}
	}
}

// printDirectives writes a table of a job script's directives and the effect of each.
func printDirectives(out io.Writer, directives []jobscript.Directive) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "LINE\tDIRECTIVE\tEFFECT\tDETAILS")
	for _, d := range directives {
		meaning, _ := hint.Split(d.Meaning)
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", d.Line, format.Shortened(strings.ReplaceAll(d.Text, "\t", " "), 48), d.Effect, meaning)
	}
	_ = table.Flush()
}

// printScripts lists the scripts that are run on hosts. If withText is set, it also prints their text.
func printScripts(out io.Writer, scripts []provision.ScriptPlan, withText bool) {
	if len(scripts) == 0 {
		return
	}

	fmt.Fprint(out, "\nscripts that /bin/sh runs on the hosts\n")
	for _, s := range scripts {
		fmt.Fprintf(out, "  %s: %s (%d bytes, sha256 %s; %s)\n", s.Name, s.Purpose, s.Bytes, s.Digest, strings.Join(s.Sites, ", "))
	}
	if !withText {
		fmt.Fprintln(out, "  hint: add --scripts to print them")
		return
	}

	for _, s := range scripts {
		fmt.Fprintf(out, "\n%s\n", s.Name)
		for line := range strings.Lines(s.Text) {
			fmt.Fprintf(out, "  | %s", line)
		}
	}
}
