package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

const addSiteHelp = `Logs in, finds the scheduler, queues, accounts and cores, and appends a commented entry to
your own sites file, which it creates in your configuration directory if necessary. From
then on, "zorilla run" without --site uses all sites of that file, not this machine.

HOST is what you would give to ssh, such as lab or me@head.example.org. If the host has a
scheduler, jobs are submitted to it. A URL is more exact: ssh://HOST is the host itself,
slurm+ssh://HOST is its Slurm, and local: is this machine. Several URLs with commas between
them are tried in order. NAME defaults to the host's name.

On a terminal, it asks for the queue and the account if there is a choice, and whether to keep
packages at the site between runs. Otherwise it uses the flags and the defaults.

Examples:
   zorilla sites add lab
   zorilla sites add das me@head.example.org --queue long --account physics
   zorilla sites add das --cache /scratch/me
   zorilla sites add here local: --set slots=4

Exit status: 0 if the site was added; 1 if it is not usable or the file cannot be written;
2 for a mistake in the command or in the sites file, or if the name is taken.`

// maxAnswers is how often a question is asked before an invalid answer becomes an error.
const maxAnswers = 3

func addSiteCommand(stdout, stderr *os.File) *cli.Command {
	set := ungrouped(setFlag())
	set.Usage = "write `KEY=VALUE` into the entry, such as cores=16"
	return &cli.Command{
		Name:        "add",
		Usage:       "log in to a site and add it to the sites file",
		UsageText:   "[NAME] HOST|URL [flags]",
		Description: addSiteHelp,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "queue", Aliases: []string{"partition"}, Usage: "submit to `QUEUE`"},
			&cli.StringFlag{Name: "account", Usage: "charge jobs to `ACCOUNT`"},
			&cli.StringFlag{Name: "cache", Usage: "keep packages at the site, up to `SIZE`, or in DIR or DIR:SIZE"},
			set,
			sitesFileFlag(),
			&cli.BoolFlag{Name: "no-check", Usage: "add a URL without logging in"},
		},
		Action: func(ctx context.Context, c *cli.Command) error {
			noteUnreadSites(c, stderr)
			entry, err := entryOf(c)
			if err != nil {
				return err
			}
			return addSite(ctx, c, entry, stdout, stderr)
		},
	}
}

// entryOf returns the new sites file entry that the command line describes.
func entryOf(c *cli.Command) (*sites.Entry, error) {
	var name, address string
	switch args := c.Args().Slice(); len(args) {
	case 1:
		address = args[0]
	case 2:
		name = args[0]
		address = args[1]
	default:
		return nil, usage(c.FullName(), "expected a HOST or URL, optionally after a NAME")
	}

	if address == "local" && !newCatalog().IsHost(address) {
		address = "local:"
	}

	path := c.String("sites")
	if path == "" {
		var err error
		if path, err = sites.UserFile(); err != nil {
			return nil, &usageError{err: err}
		}
	}

	entry, err := sites.NewEntry(path, name, address)
	if err != nil {
		return nil, &usageError{err: err}
	}
	if entry.Detect && c.Bool("no-check") {
		err := fmt.Errorf("--no-check needs a URL, because only a login shows whether %s has a scheduler", address)
		return nil, &usageError{err: hint.Errorf(err, "write %s or slurm+%[1]s", entry.URL)}
	}

	entry.Settings = append(entry.Settings, c.StringSlice("set")...)
	for _, key := range []string{"queue", "account", "cache"} {
		if c.IsSet(key) {
			entry.Settings = append(entry.Settings, key+"="+c.String(key))
		}
	}
	return entry, nil
}

func addSite(ctx context.Context, c *cli.Command, entry *sites.Entry, stdout, stderr *os.File) error {
	catalog := newCatalog()
	site, err := entry.Site(provision.RulesOf(catalog))
	if err != nil {
		return &usageError{err: err}
	}

	screen := terminal.NewScreen(stdout, stderr, false)
	asker := terminal.NewAsker(screen)
	defer asker.Close()
	ctx, stop := interruptible(ctx, screen, asker, "the site was not added")
	defer stop()
	out := terminal.PlainFile{File: stdout}

	v := &interview{entry: entry, out: out}
	if !c.Bool("no-check") {
		if term.IsTerminal(int(os.Stdin.Fd())) && terminal.HaveTerminal() {
			v.ask = asker.Ask
		}
		screen.Printf("checking %s", site.URLs[0].Redacted())
		found := check.Sites(ctx, []*sites.Site{site}, check.Options{
			Access:   sites.Access{Backends: catalog.Backends(), Ask: asker.Ask, Notify: func(text string) { screen.Printf("%s", text) }},
			Partial:  true,
			Complete: func(site *sites.Site, q *check.QueueCheck) (*sites.Site, error) { return v.complete(ctx, site, q) },
		})[0]
		if ctx.Err() != nil {
			return exitStatus(record.ExitInterrupted)
		}
		if !found.Usable {
			return &failure{fmt.Errorf("site %s was not added: %w", entry.Name, found.Problems.Err()), exitUnusable}
		}
		for _, warning := range found.Warnings {
			screen.Printf("warning: %s", format.WithHints(warning.Text, warning.Hints))
		}
		entry.Detect = false
		entry.Comments = factsOf(found, time.Now())
		printWrapped(out, "", "found "+summaryOf(found))
	}

	advice, err := v.offerCache(ctx)
	if ctx.Err() != nil {
		return exitStatus(record.ExitInterrupted)
	}
	if err != nil {
		return &failure{fmt.Errorf("site %s was not added: %w", entry.Name, err), exitUnusable}
	}

	text, err := entry.Append(ctx, provision.RulesOf(newCatalog()))
	if err != nil {
		return &failure{fmt.Errorf("site %s was not added: %w", entry.Name, err), exitUnusable}
	}
	printAdded(out, entry, text, advice)
	return nil
}

// An interview asks the user for the queue, the account and the directories of a new sites file entry.
type interview struct {
	entry *sites.Entry
	out   io.Writer
	ask   gat.Asker // nil if there is no terminal
}

// complete implements [check.Options.Complete]. It records the scheduler in the entry, and chooses the
// queue and the account unless they are set.
func (i *interview) complete(ctx context.Context, site *sites.Site, q *check.QueueCheck) (*sites.Site, error) {
	if i.entry.Detect {
		i.entry.URL = site.URLs[0].String()
		i.entry.Detect = false
	}

	if len(q.Queues) > 0 {
		printWrapped(i.out, "", schedulerOf(q)+" has these queues:")
		printQueues(i.out, q.Queues)
	}

	for _, question := range check.Questions(site, q) {
		answer, err := i.answer(ctx, question)
		if err != nil {
			return nil, err
		}
		if answer != "" {
			i.entry.Settings = append(i.entry.Settings, question.Key+"="+answer)
		}
	}
	return i.entry.Site(provision.RulesOf(newCatalog()))
}

// answer returns the value for the key of a question, or "" for the scheduler's default.
func (i *interview) answer(ctx context.Context, q check.Question) (string, error) {
	choices := format.Shortened(strings.Join(q.Choices, ", "), reportWidth*2)
	switch {
	case q.Required && len(q.Choices) == 1:
		return q.Choices[0], nil
	case q.Required && i.ask == nil:
		err := fmt.Errorf("the scheduler has no default %s for you", q.Key)
		if choices == "" {
			return "", hint.Errorf(err, "add --%s NAME", q.Key)
		}
		return "", hint.Errorf(err, "add --%s with one of: %s", q.Key, choices)
	case i.ask == nil:
		return "", nil
	}

	prompt := "Which " + q.Key + " should jobs use"
	if choices != "" {
		prompt += " (" + choices + ")"
	}
	prompt += "?"
	if !q.Required {
		prompt += " [" + cmp.Or(q.Default, "the scheduler's default") + "]"
	}

	for range maxAnswers {
		answer, err := i.ask(ctx, "", terminal.Plain(prompt), false)
		if err != nil {
			return "", fmt.Errorf("ask for the %s: %w", q.Key, err)
		}
		answer = strings.TrimSpace(answer)
		acceptsDefault := answer == "" && !q.Required
		isChoice := answer != "" && (choices == "" || slices.Contains(q.Choices, answer))
		if acceptsDefault || isChoice {
			return answer, nil
		}
		fmt.Fprintf(i.out, "%q is not a valid %s\n", answer, q.Key)
	}
	return "", fmt.Errorf("no valid %s was chosen", q.Key)
}

// offerCache asks whether the site should keep packages between runs, unless that is decided. Without a
// terminal it returns a hint instead.
func (i *interview) offerCache(ctx context.Context) (advice string, err error) {
	site, err := i.entry.Site(provision.RulesOf(newCatalog()))
	if err != nil {
		return "", err
	}
	if _, decided := site.Keys["cache"]; decided || site.Cache.On() || !site.AcceptsCache() {
		return "", nil
	}
	if i.ask == nil {
		return fmt.Sprintf("to keep packages at the site between runs, add cache = %q to the entry", sites.DefaultCache), nil
	}

	dir := "a directory"
	if provision.TraitsOf(site).Scheduler != "" {
		dir += " that the nodes share"
	}
	prompt := fmt.Sprintf("Keep up to %s of packages at the site between runs (y, n, a size, or %s)? [n]", sites.DefaultCache, dir)
	return "", i.askCache(ctx, prompt)
}

// askCache asks for the key cache, and adds it to the entry. The answer "y" stands for the default size.
func (i *interview) askCache(ctx context.Context, prompt string) error {
	for range maxAnswers {
		answer, err := i.ask(ctx, "", prompt, false)
		if err != nil {
			return fmt.Errorf("ask for the key cache: %w", err)
		}
		answer = strings.TrimSpace(answer)
		switch strings.ToLower(answer) {
		case "", "n", "no":
			return nil
		case "y", "yes":
			answer = sites.DefaultCache
		}

		with := *i.entry
		with.Settings = append(slices.Clip(with.Settings), "cache="+answer)
		if _, err := with.Site(provision.RulesOf(newCatalog())); err == nil {
			*i.entry = with
			return nil
		}
		fmt.Fprintf(i.out, "%q is neither a size nor an absolute path\n", answer)
	}
	return errors.New("no valid value of cache was chosen")
}

// summaryOf describes a checked site in one phrase.
func summaryOf(s check.SiteCheck) string {
	var parts []string
	if s.Queue != nil {
		parts = append(parts, schedulerOf(s.Queue))
	}
	if s.Platform != "" {
		host := "a host"
		if s.Queue != nil {
			host = "a login node"
		}
		parts = append(parts, fmt.Sprintf("%s with %s, %d %s and %s of memory", host, s.Platform, s.Cores, format.Plural(s.Cores, "core"), size(s.Memory)))
	}
	return cmp.Or(strings.Join(parts, " and "), s.URL)
}

// factsOf returns the comment lines for a site's new entry in the sites file: the host, queues and
// accounts that the check found.
func factsOf(s check.SiteCheck, now time.Time) []string {
	facts := []string{fmt.Sprintf("Found on %s: %s.", now.Format(time.DateOnly), summaryOf(s))}
	if s.Queue == nil {
		return facts
	}

	var queues []string
	for _, q := range s.Queue.Queues {
		if q.Usable {
			queues = append(queues, fmt.Sprintf("%s (time limit: %s)", q.Name, limitOf(q)))
		}
	}

	if len(queues) > 0 {
		facts = append(facts, "Your queues: "+strings.Join(queues, ", ")+".")
	}
	if len(s.Queue.Accounts) > 0 {
		facts = append(facts, "Your accounts: "+strings.Join(s.Queue.Accounts, ", ")+".")
	}
	return facts
}

// printAdded prints the keys of a new entry, and explains how it changes later commands.
func printAdded(out io.Writer, entry *sites.Entry, text string, advice string) {
	fmt.Fprintf(out, "added site %s to %s:\n", entry.Name, entry.Path)
	for line := range strings.Lines(text) {
		if line != "\n" && !strings.HasPrefix(line, "#") {
			fmt.Fprint(out, "  "+line)
		}
	}

	try := []string{"zorilla", "run", "--site", entry.Name, "hostname"}
	switch {
	case !sites.IsUserFile(entry.Path):
		try = slices.Insert(try, 2, "--sites", entry.Path)
	case sites.Unread("", "") == "":
		fmt.Fprintln(out, `zorilla run without --site now uses all sites of this file; "--site local:" selects this machine`)
	}
	if advice != "" {
		fmt.Fprintln(out, "hint:", advice)
	}
	fmt.Fprintln(out, "try it with:", usershell.Join(try...))
}
