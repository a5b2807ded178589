package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

const sitesHelp = `A site is a source of machines, such as an SSH host, a cluster or a cloud. The sites file
lists your sites. Your own is zorilla/sites.toml in your configuration directory. Any other,
such as ./sites.toml, is read only if --sites names it. For details, run "zorilla help hosts".

Commands:
   add     log in to a site and add it to the sites file
   list    show the sites file and its sites
   check   log in to each site and report whether it is usable
   remove  remove a site from the sites file`

func sitesCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "sites",
		Usage:       "add, list, check and remove your sites",
		UsageText:   "add|list|check|remove [flags]",
		Description: sitesHelp,
		Commands: []*cli.Command{
			addSiteCommand(stdout, stderr),
			exitOnQuit(listSitesCommand(stdout, stderr)),
			checkCommand(stdout, stderr),
			exitOnQuit(removeSiteCommand(stdout, stderr)),
		},
		Action: func(_ context.Context, c *cli.Command) error {
			if c.Args().Present() {
				return hint.Errorf(usage("", "unknown command %q", c.Args().First()), "use zorilla sites add, list, check or remove")
			}
			return usage("zorilla sites", "missing command: add, list, check or remove")
		},
	}
}

// sitesFileFlag returns the definition of --sites for the subcommands of sites.
func sitesFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "sites", Usage: "use `FILE` as the sites file", DefaultText: "your own"}
}

// noteUnreadSites prints a line if the current directory has a sites.toml that the command does not read.
func noteUnreadSites(c *cli.Command, stderr *os.File) {
	if path := sites.Unread("", c.String("sites")); path != "" {
		printLine(stderr, "%s", sites.UnreadNote(path))
	}
}

func listSitesCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "list",
		Usage:     "show the sites file and its sites",
		UsageText: "[flags]",
		Description: `Prints the path of the sites file, and the URL and keys of each site. It does not log in.

Examples:
   zorilla sites list

Exit status: 0, also if there is no sites file; 2 if the file is invalid.`,
		Flags: []cli.Flag{sitesFileFlag()},
		Action: func(_ context.Context, c *cli.Command) error {
			if err := noArguments(c); err != nil {
				return err
			}
			noteUnreadSites(c, stderr)
			return listSites(c.String("sites"), terminal.PlainFile{File: stdout})
		},
	}
}

// noSiteHint returns the hint for a sites file without sites.
func noSiteHint(path string) string {
	if sites.IsUserFile(path) {
		return "to run without --site, delete the file or run zorilla sites add HOST"
	}
	return "add one with " + sites.Command("zorilla sites add HOST", path)
}

func listSites(flag string, out terminal.PlainFile) error {
	path := sites.Find("", flag)
	if path == "" {
		text := "there is no sites file, so zorilla run uses this machine"
		if sites.Unread("", flag) != "" {
			text = "you have no sites file of your own"
		}
		fmt.Fprintln(out, hint.Add(text, "add an SSH host or a cluster with zorilla sites add HOST"))
		return nil
	}

	file, err := sites.Read(path, provision.RulesOf(newCatalog()))
	if err != nil {
		return &usageError{err: err}
	}

	if len(file.List) == 0 {
		fmt.Fprintln(out, hint.Add(path+" has no site", noSiteHint(path)))
		return nil
	}

	fmt.Fprintf(out, "sites file: %s\n\n", path)
	table := terminal.NewTable(out, "SITE", "URL", "KEYS")
	for _, site := range file.List {
		var urls []string
		for _, u := range site.URLs {
			urls = append(urls, u.Redacted())
		}
		table.Row(site.Name, strings.Join(urls, ", "), dash(strings.Join(site.Settings(), " ")))
	}
	return table.Flush()
}

func removeSiteCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "remove",
		Usage:     "remove a site from the sites file",
		UsageText: "NAME [flags]",
		Description: `Removes the entry of a site, and keeps the rest of the file, including your comments above
and below the entry. A file with nothing else in it is deleted. It does not log in, so
it ends no run and deletes nothing at the site.

Examples:
   zorilla sites remove lab

Exit status: 0; 1 if the file cannot be written; 2 if there is no such site, or the file is
not valid TOML.`,
		Flags: []cli.Flag{sitesFileFlag()},
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.NArg() != 1 {
				return usage(c.FullName(), "expected the NAME of one site")
			}
			noteUnreadSites(c, stderr)
			return removeSite(ctx, c.String("sites"), c.Args().First(), terminal.PlainFile{File: stdout})
		},
	}
}

func removeSite(ctx context.Context, flag, name string, out terminal.PlainFile) error {
	path := sites.Find("", flag)
	if path == "" {
		return hint.Errorf(usage("", "there is no sites file in your configuration directory"), "name one with --sites FILE")
	}

	removal, err := sites.Remove(ctx, path, name)
	if _, ok := errors.AsType[*sites.FileError](err); ok {
		return &usageError{err: err}
	}
	if err != nil {
		return &failure{fmt.Errorf("site %s was not removed: %w", name, err), exitUnusable}
	}

	text := fmt.Sprintf("removed site %s from %s", name, path)
	switch {
	case removal.Deleted:
		text = hint.Add(text+", and deleted the empty file", "see which sites a run now uses with zorilla sites list")
	case removal.Sites == 0:
		text = hint.Add(text+", which now has no site", noSiteHint(path))
	}
	fmt.Fprintln(out, text)
	return nil
}
