package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

const planHelp = `It takes the flags of run and tells what run would do: how many workers fit where,
what is put on which host and when it goes, which ports are opened for whom, and,
where a queueing system is asked, the commands, and what it can cost at most. Our own
scripts are named with the SHA-256 by which a receipt names them; --scripts prints them,
and those of jobs. It only reads files of this machine: it logs in nowhere.

Examples:
   zorilla plan --sites sites.toml -n 40 model.jar
   zorilla plan --json --site das -n 4 ./simulate | jq .

SESSION stands for the name of the run, UID for your number there.

Exit status: 0; 2 for a mistake on the command line or in the sites file; 3 when the
sites have no room for the job.`

func planCommand(stdout *os.File) *cli.Command {
	var r workload.Request
	flags := jobFlags(&r)
	return &cli.Command{
		Name:        "plan",
		Usage:       "tell what run would do, and where, without doing any of it",
		UsageText:   "[flags] COMMAND [ARG...]",
		Description: planHelp,
		Flags: flags.definitions(
			&cli.BoolFlag{Name: "json", DisableDefaultText: true, Usage: "print it as one line of JSON"},
			&cli.BoolFlag{Name: "scripts", DisableDefaultText: true, Usage: "print the scripts of jobs, and those that are run at hosts, too"},
		),
		Action: func(c *cli.Context) error {
			r.Spec.Command = c.Args().Slice()
			if err := flags.apply(c); err != nil {
				return err
			}
			return showPlan(c, r, stdout)
		},
	}
}

func showPlan(c *cli.Context, r workload.Request, stdout *os.File) error {
	cfg := configOf(r)
	cfg.Stdin = os.Stdin
	p, err := launcher.Plan(c.Context, cfg, r.Spec)
	if refused, ok := errors.AsType[*workload.ScriptError](err); ok && !c.Bool("json") {
		printDirectives(terminal.PlainFile{File: stdout}, refused.Directives)
	}
	if err != nil {
		return addHints(c, r, err)
	}
	if c.Bool("json") {
		line, err := json.Marshal(struct {
			V int `json:"v"`
			*provision.Plan
		}{1, p})
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "%s\n", line)
	} else {
		printPlan(terminal.PlainFile{File: stdout}, p, c.Bool("scripts"))
		printScripts(terminal.PlainFile{File: stdout}, p.Scripts, c.Bool("scripts"))
	}
	if err := p.Capacity.Err(); err != nil {
		return err
	}
	return nil
}

// leastRoom is the size in bytes above which the plan mentions each worker's copy of the inputs.
const leastRoom = 1_000_000

// printPlan writes a plan in human-readable form. If scripts is set, it appends the job scripts, which
// have hundreds of lines.
func printPlan(out io.Writer, p *provision.Plan, scripts bool) {
	fmt.Fprintf(out, "%s: %s, ", p.App, p.Kind)
	if p.Tasks > 0 {
		fmt.Fprintf(out, "%d %s, the first: %s; at most %d at once", p.Tasks, format.Plural(p.Tasks, "task"), p.First, p.Workers)
	} else {
		fmt.Fprintf(out, "%d %s", p.Workers, format.Plural(p.Workers, "worker"))
	}
	if p.Tasks == 0 && p.Min < p.Workers {
		fmt.Fprintf(out, ", from %d on", p.Min)
	}
	fmt.Fprintf(out, "; %s of files for each host that runs some\n", bytesize.Format(p.Inputs))
	if p.Takes != "" {
		fmt.Fprintf(out, "%s\n", p.Takes)
	}
	if p.InPlace {
		fmt.Fprintln(out, "at the end, files go where the program would have put them here")
	}
	if p.OnEnd {
		fmt.Fprintln(out, "the command of --on-end runs here when the run has ended")
	}
	if p.Copies > leastRoom {
		fmt.Fprintf(out, "room at a host: %s, and as much as %s for each worker there, unless its file system shares blocks\n", bytesize.Format(p.Inputs), bytesize.Format(p.Copies))
	}
	for _, text := range p.Notes {
		fmt.Fprintln(out, text)
	}
	if len(p.Directives) > 0 {
		fmt.Fprintln(out)
		printDirectives(out, p.Directives)
	}
	fmt.Fprintf(out, "\n%s\n", p.Capacity.Table())
	for _, s := range p.Sites {
		fmt.Fprintf(out, "\n%s\n", s.Site)
		for _, step := range s.Steps {
			fmt.Fprintf(out, "  %s\n", strings.ReplaceAll(step, "\n", "\n    "))
		}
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
			for _, c := range []struct {
				what string
				argv []string
			}{{"submit", q.Submit}, {"status", q.Status}, {"cancel", q.Cancel}} {
				fmt.Fprintf(out, "  %s: %s\n", c.what, strings.ReplaceAll(strings.TrimSpace(shellquote.JoinReadable(c.argv)), "\n", "\n    "))
			}
			if !scripts {
				fmt.Fprintf(out, "  script: %d lines of sh; --scripts shows it\n", strings.Count(q.Script, "\n")+1)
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
	fmt.Fprintln(table, "LINE\tDIRECTIVE\tEFFECT\tWHAT OR WHY")
	for _, d := range directives {
		meaning, _ := hint.Split(d.Meaning)
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", d.Line, format.Shortened(strings.ReplaceAll(d.Text, "\t", " "), 48), d.Effect, meaning)
	}
	_ = table.Flush()
}

// printScripts lists the scripts that are run on hosts. If whole is set, it also writes their text.
func printScripts(out io.Writer, scripts []provision.ScriptPlan, whole bool) {
	if len(scripts) == 0 {
		return
	}
	hint := "; --scripts shows them"
	if whole {
		hint = ""
	}
	fmt.Fprintf(out, "\nscripts that are run at hosts by /bin/sh%s\n", hint)
	for _, s := range scripts {
		fmt.Fprintf(out, "  %s: %s (%d bytes, sha256 %s; %s)\n", s.Name, s.What, s.Bytes, s.Digest, strings.Join(s.Sites, ", "))
	}
	for _, s := range scripts {
		if !whole {
			return
		}
		fmt.Fprintf(out, "\n%s\n", s.Name)
		for line := range strings.Lines(s.Text) {
			fmt.Fprintf(out, "  | %s", line)
		}
	}
}
