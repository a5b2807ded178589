package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/docs"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

func helpCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:      "help",
		Usage:     "read the guide",
		UsageText: "[TOPIC | COMMAND]",
		Description: `Without an argument, help lists the topics of the guide. On a terminal, a page is shown
with $PAGER, or with less. The topic "agents" is printed as a skill file for coding agents.

Examples:
   zorilla help
   zorilla help sweeps
   zorilla help sites add
   zorilla help agents > SKILL.md

Exit status: 0; 2 if there is no such topic or command.`,
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.NArg() == 1 && c.Args().First() == skillTopic {
				_, err := io.WriteString(stdout, skillFile())
				return err
			}
			text, err := helpText(c.Root(), c.Args().Slice(), help.Width(stdout))
			if err != nil {
				return &usageError{err: err}
			}
			return showPaged(ctx, text, stdout, stderr)
		},
	}
}

// skillTopic is the page of the guide that help prints as a skill file.
const skillTopic = "agents"

// skillHeader is the front matter of the skill file. An agent reads the description to decide whether it
// needs the rest.
const skillHeader = `---
name: zorilla
description: Run a command, a parameter sweep or a parallel program on SSH hosts, clusters and clouds with the zorilla command. Use when the user wants to run work on other machines, or to inspect, cancel or clean up a Zorilla run.
---

`

// skillFile returns the page for agents in the format of SKILL.md.
func skillFile() string {
	page, _ := docs.Page(skillTopic)
	return skillHeader + help.ReplaceLinks(page)
}

// helpText returns the help of the command that args name, or else the page of that topic.
func helpText(app *cli.Command, args []string, width int) (string, error) {
	name := cmp.Or(strings.Join(args, " "), docs.Index)
	if c := findCommand(app, args); c != nil {
		return help.Of("zorilla "+name, c, width), nil
	}

	page, ok := docs.Page(strings.ReplaceAll(name, " ", "-"))
	if !ok {
		// Of equally near topics, Nearest returns the first. Prefer "sweeps" to "sweep-rules".
		topics := docs.Topics()
		slices.SortStableFunc(topics, func(a, b string) int { return cmp.Compare(len(a), len(b)) })

		err := fmt.Errorf("unknown help topic %q", name)
		if topic := format.Nearest(name, topics); topic != "" {
			err = hint.Errorf(err, "did you mean %q?", topic)
		}
		return "", hint.Errorf(err, "run zorilla help to list the topics")
	}

	if name == docs.Index {
		for _, topic := range docs.Topics() {
			// Reduce the link to the topic's name; the index page explains how to open a topic.
			page = strings.ReplaceAll(page, "["+topic+"]("+topic+".md)", topic)
		}
	}
	return help.Page(page, width), nil
}

// findCommand returns the command or subcommand with the given names, or nil.
func findCommand(app *cli.Command, names []string) (c *cli.Command) {
	commands := app.Commands
	for _, name := range names {
		c = commandOf(commands, name)
		if c == nil {
			return nil
		}
		commands = c.Commands
	}
	return c
}

// showPaged writes text to stdout, through the user's pager if stdout is a terminal.
func showPaged(ctx context.Context, text string, stdout, stderr *os.File) error {
	pager, isSet := os.LookupEnv("PAGER")
	if !isSet {
		pager = "less -FX" // exits at once if the text fits on the screen
	}

	if argv := strings.Fields(pager); len(argv) > 0 && terminal.WidthOf(stdout) > 0 {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Stdin = strings.NewReader(text)
		cmd.Stdout = stdout
		cmd.Stderr = stderr
		if cmd.Start() == nil {
			signal.Ignore(os.Interrupt) // the pager handles Ctrl-C, and must restore the terminal
			_ = cmd.Wait()              // a pager that is quit early reports a broken pipe
			return nil
		}
	}

	_, err := io.WriteString(stdout, text)
	return err
}
