package main

import (
	"context"
	"embed"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/docs"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A candidate is a possible completion and its description.
type candidate struct {
	word, description string
}

// candidates holds the possible completions at one position of a command line.
type candidates struct {
	list  []candidate
	files bool // the shell should also offer file names
}

// filesLine is the last line of the output if the shell should also offer file names.
const filesLine = ":files"

// completeCommand serves the completion scripts. Its arguments are the words of a command line after the
// program's name; the last word may be incomplete. It prints one candidate per line, followed by a tab and
// its description.
func completeCommand(app func() *cli.Command, stdout io.Writer) *cli.Command {
	return &cli.Command{
		Name:            "__complete",
		Hidden:          true,
		SkipFlagParsing: true,
		Action: func(_ context.Context, c *cli.Command) error {
			found := complete(app().Commands, c.Args().Slice())
			for _, x := range found.list {
				fmt.Fprintf(stdout, "%s\t%s\n", x.word, x.description)
			}
			if found.files {
				fmt.Fprintln(stdout, filesLine)
			}
			return nil
		},
	}
}

// complete returns the completions of the last word.
func complete(commands []*cli.Command, words []string) candidates {
	if len(words) == 0 {
		words = []string{""}
	}
	typed := words[len(words)-1]

	var at *cli.Command
	arguments := 0
	values := make(map[string]string)
	var pendingFlag cli.Flag // the flag whose value comes next
	for _, w := range words[:len(words)-1] {
		switch {
		case pendingFlag != nil:
			values[pendingFlag.Names()[0]] = w
			pendingFlag = nil
		case takesFlag(at, arguments) && strings.HasPrefix(w, "-") && w != "-":
			name, value, has := strings.Cut(strings.TrimLeft(w, "-"), "=")
			switch f := flagOf(at, name); {
			case f == nil || !takesValue(f): // no value follows this flag
			case has:
				values[f.Names()[0]] = value
			default:
				pendingFlag = f
			}
		default:
			if next := commandOf(commands, w); next != nil && arguments == 0 {
				at = next
				commands = next.Commands
			} else {
				arguments++
			}
		}
	}

	expectsCommand := at == nil || len(commands) > 0
	switch {
	case pendingFlag != nil:
		return valuesOf(pendingFlag, values, typed).withPrefix(typed)
	case takesFlag(at, arguments) && strings.HasPrefix(typed, "-"):
		return flagsOf(at).withPrefix(typed)
	case arguments == 0 && expectsCommand:
		return names(commands).withPrefix(typed)
	case at == nil: // the command is unknown
		return candidates{}
	}

	found := argumentsOf(at, arguments)
	takesProgram := at.Name == "run" || at.Name == "plan"
	wantsProgram := takesProgram && arguments == 0
	if wantsProgram && typed != "" {
		found.add("a program on this machine", programs(typed)...)
	}
	return found.withPrefix(typed)
}

// programs returns the programs in PATH whose names start with typed.
func programs(typed string) (found []string) {
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			continue
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), typed) && !e.IsDir() {
				found = append(found, e.Name())
			}
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}

// withPrefix returns the candidates that start with typed.
func (c candidates) withPrefix(typed string) candidates {
	kept := candidates{files: c.files}
	for _, x := range c.list {
		if strings.HasPrefix(x.word, typed) {
			kept.list = append(kept.list, x)
		}
	}
	return kept
}

func (c *candidates) add(description string, words ...string) {
	for _, w := range words {
		c.list = append(c.list, candidate{w, description})
	}
}

func commandOf(commands []*cli.Command, name string) *cli.Command {
	for _, c := range commands {
		if c.Name == name && !c.Hidden {
			return c
		}
	}
	return nil
}

func names(commands []*cli.Command) (found candidates) {
	for _, c := range commands {
		if !c.Hidden {
			found.add(c.Usage, c.Name)
		}
	}
	return found
}

func flagOf(c *cli.Command, name string) cli.Flag {
	for _, f := range c.Flags {
		for _, n := range f.Names() {
			if n == name {
				return f
			}
		}
	}
	return nil
}

func takesValue(f cli.Flag) bool {
	d, ok := f.(cli.DocGenerationFlag)
	return ok && d.TakesValue()
}

func flagsOf(c *cli.Command) (found candidates) {
	for _, f := range c.Flags {
		found.add(flagDescription(f), "--"+f.Names()[0])
	}
	found.add("show the help", "--help")
	return found
}

// flagDescription returns the description of f, without the quotes around its placeholder.
func flagDescription(f cli.Flag) string {
	d, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	return strings.ReplaceAll(d.GetUsage(), "`", "")
}

// valuesOf returns the possible values of flag f. The map given holds the values of earlier flags on the
// line, and typed is the incomplete value.
func valuesOf(f cli.Flag, given map[string]string, typed string) (found candidates) {
	switch f.Names()[0] {
	case "sites", "table", "input", "out", "stdin", "pilot", "dir", "packages", "image":
		found.files = true
	case "site":
		list, err := sites.Choose(provision.RulesOf(newCatalog()), "", given["sites"], nil)
		if err != nil {
			return found // running the command will report the error
		}
		for _, s := range list {
			found.add(s.URLs[0].Redacted(), s.Name)
		}
		found.add("a host from ~/.ssh/config", all.Hosts()...)
	case "set":
		return settingsLike(typed)
	case "network":
		found.add("", "host", "job")
	case "on-failure":
		found.add("", string(job.Replace), string(job.Ignore), string(job.Cancel))
	case "runtime":
		found.add("", "auto", "command", "native", "jvm")
	}
	return found
}

// settingsLike returns the completions for the value of --set. They keep the "SITE." prefix of the text
// typed so far.
func settingsLike(typed string) (found candidates) {
	name, _, hasValue := strings.Cut(typed, "=")
	site := name[:strings.LastIndexByte(name, '.')+1]
	for _, key := range sites.Keys() {
		prefix := site + key.Name + "="
		if !hasValue {
			summary, _, _ := strings.Cut(key.Doc, ". ")
			found.add(strings.TrimSuffix(summary, "."), prefix)
			continue
		}

		if key.Type == sites.Boolean {
			key.Choices = []string{"true", "false"}
		}
		for _, choice := range key.Choices {
			found.add("", prefix+choice)
		}
	}
	return found
}

// argumentsOf returns the possible values of a command's argument, counted from 0.
func argumentsOf(c *cli.Command, number int) (found candidates) {
	switch c.Name {
	case "run", "plan":
		found.files = true
	case "ps", "logs", "rerun", "cancel", "attach", "forward", "shell", "gc", "clean", "receipt", "report", "extract", "ui", "invite":
		if number > 0 && c.Name != "gc" {
			return found
		}

		state, err := record.OpenState("")
		if err != nil {
			return found
		}
		runs, err := state.Runs()
		if err != nil {
			return found
		}
		for _, r := range runs {
			found.add(r.StateText()+": "+terminal.CutTo(shellquote.JoinReadable(r.Header.Command), 60), r.Header.Run)
			isListed := slices.ContainsFunc(found.list, func(c candidate) bool { return c.word == r.RunName })
			if r.RunName != "" && !isListed {
				found.add("the newest run of this name", r.RunName)
			}
		}
	case "help":
		if number == 0 {
			found.add("a topic of the guide", docs.Topics()...)
		}
	case "add":
		if number < 2 {
			found.add("a host from ~/.ssh/config", all.Hosts()...)
		}
	case "completion":
		if number == 0 {
			found.add("", shells()...)
		}
	}
	return found
}

// completionCommand prints the completion script for a shell.
func completionCommand(stdout *os.File) *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Usage:     "print a completion script for bash, zsh or fish",
		UsageText: "SHELL",
		Description: `The script completes commands, flags, sites, runs and files. The examples enable it in the
current shell. To enable it permanently, add that line to ~/.bashrc, or to ~/.zshrc after
compinit. For fish, save the script as ~/.config/fish/completions/zorilla.fish.

Examples:
   source <(zorilla completion bash)
   source <(zorilla completion zsh)
   zorilla completion fish | source

Exit status: 0; 2 if SHELL is not supported.`,
		Action: func(_ context.Context, c *cli.Command) error {
			if c.NArg() != 1 {
				return usage(c.FullName(), "expected one SHELL: %s", strings.Join(shells(), ", "))
			}
			text, err := completionScripts.ReadFile("completion/zorilla." + c.Args().First())
			if err != nil {
				return usage(c.FullName(), "no completion for %q: the supported shells are %s", c.Args().First(), strings.Join(shells(), ", "))
			}
			_, err = stdout.Write(text)
			return err
		},
	}
}

// completionScripts holds the scripts that make shells call "zorilla __complete WORD..." to complete the
// last word.
//
//go:embed completion
var completionScripts embed.FS

// shells returns the shells for which there is a script.
func shells() (list []string) {
	entries, err := completionScripts.ReadDir("completion")
	if err != nil {
		return nil // cannot happen: the directory is embedded
	}
	for _, e := range entries {
		list = append(list, strings.TrimPrefix(e.Name(), "zorilla."))
	}
	return list
}
