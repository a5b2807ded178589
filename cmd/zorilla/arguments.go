package main

import (
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
)

// runApp runs the command that args name. The cli library stops parsing flags at the first argument, so runApp
// first moves the flags before the arguments. Like getopt(3), it does so in place: code that reads os.Args finds
// the arguments at its end.
func runApp(app *cli.App, args []string, stdout *os.File) error {
	c, end := leafCommand(app, args)
	if c == nil {
		return app.Run(args)
	}

	line := splitFlags(c, args[end:])
	if line.help != "" {
		text := help.Of
		if line.help == "h" {
			text = help.Short
		}
		_, err := io.WriteString(stdout, text("zorilla "+strings.Join(args[1:end], " "), c, help.Width(stdout)))
		return err
	}

	if line.lacksValue { // omit the arguments, because the library would take the first one for the value
		return app.Run(slices.Concat(args[:end], line.flags))
	}
	copy(args[end:], slices.Concat(line.flags, line.arguments))
	return app.Run(args)
}

// leafCommand returns the command or subcommand that args name, and the index of the first word after its name.
// The command is nil if it is unknown or hidden, or lacks its subcommand.
func leafCommand(app *cli.App, args []string) (c *cli.Command, end int) {
	for end := 2; end <= len(args); end++ {
		if c := findCommand(app, args[1:end]); c == nil || len(c.Subcommands) == 0 {
			return c, end
		}
	}
	return nil, 0
}

// A splitLine holds the words after the name of a command.
type splitLine struct {
	flags      []string // with their values, and with "--"
	arguments  []string
	help       string // the name of the flag that asks for help, if there is one
	lacksValue bool   // the last word is a flag that needs a value
}

// splitFlags separates the flags of command c from its arguments.
func splitFlags(c *cli.Command, words []string) (line splitLine) {
	for len(words) > 0 && takesFlag(c, len(line.arguments)) {
		word := words[0]
		words = words[1:]
		if word == "-" || !strings.HasPrefix(word, "-") {
			line.arguments = append(line.arguments, word)
			continue
		}

		line.flags = append(line.flags, word)
		if word == "--" {
			break
		}
		switch name := strings.TrimLeft(word, "-"); {
		case slices.Contains(cli.HelpFlag.Names(), name):
			line.help = name
		case !takesValue(flagOf(c, name)): // also an unknown flag, and --NAME=VALUE
		case len(words) == 0:
			line.lacksValue = true
		default:
			line.flags = append(line.flags, words[0])
			words = words[1:]
		}
	}
	line.arguments = append(line.arguments, words...)
	return line
}

// takesFlag reports whether command c accepts a flag after the given number of arguments. c may be nil.
func takesFlag(c *cli.Command, arguments int) bool {
	if c == nil {
		return false
	}
	switch c.Name {
	case "run", "plan", "slurm": // later flags belong to the user's program
		return arguments == 0
	case "join": // see restartWithoutToken
		return arguments == 0
	case "shell", "rerun": // a program may follow the run
		return arguments <= 1
	}
	return true
}
