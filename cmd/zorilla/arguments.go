package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

// runApp runs the command that args name. It first moves the flags before the arguments. Like getopt(3), it does
// so in place: code that reads os.Args finds the arguments at its end.
//
// The cli library can find flags among arguments, but it takes " -x" for a flag and "-5" for an argument. That would
// differ from [programOf], which finds the arguments to hide from the process list. Both therefore use [splitFlags].
func runApp(ctx context.Context, app *cli.Command, args []string, stdout *os.File) error {
	c, end := namedCommand(app, args)
	line := splitFlags(c, args[end:])
	app.ArgValidator = func(context.Context, *cli.Command) error { return checkFlagNames(c, line.names) }

	switch {
	case line.help != "" && len(c.Commands) == 0:
		text := help.Of
		if line.help == "h" {
			text = help.Short
		}
		_, err := io.WriteString(stdout, text("zorilla "+strings.Join(args[1:end], " "), c, help.Width(stdout)))
		return err
	case line.help != "" && len(line.arguments) > 0: // as in "zorilla --help run"; an unknown command is an error
		return cli.ShowCommandHelp(ctx, c, line.arguments[0])
	case line.lacksValue: // omit the rest, because the library would take its first word for the value
		return app.Run(ctx, slices.Concat(args[:end], line.flags))
	}

	copy(args[end:], slices.Concat(line.flags, line.separator, line.arguments))
	return app.Run(ctx, slices.Concat(args[:end], line.flags, []string{"--"}, line.arguments))
}

// namedCommand returns the command or subcommand that args name, and the index of the first word after its name.
// It returns app if the command is missing, unknown or hidden.
func namedCommand(app *cli.Command, args []string) (c *cli.Command, end int) {
	c = app
	for end = 1; end < len(args); end++ {
		next := commandOf(c.Commands, args[end])
		if next == nil {
			break
		}
		c = next
	}
	return c, end
}

// A splitLine holds the words after the name of a command.
type splitLine struct {
	flags      []string // with their values
	separator  []string // the "--" that ends the flags, if there is one
	arguments  []string
	names      []string // the names of the flags as they were typed, without dashes
	help       string   // the name of the flag that asks for help, if there is one
	lacksValue bool     // the last word is a flag that needs a value
}

// splitFlags separates the flags of command c from its arguments.
func splitFlags(c *cli.Command, words []string) (line splitLine) {
	for len(words) > 0 {
		word := words[0]
		if !takesFlag(c, len(line.arguments)) && !followsSelector(c, line.arguments, word) {
			break
		}

		words = words[1:]
		if word == "--" {
			line.separator = []string{word}
			break
		}
		if word == "-" || !strings.HasPrefix(word, "-") {
			line.arguments = append(line.arguments, word)
			if len(c.Commands) > 0 { // later flags belong to the subcommand
				break
			}
			continue
		}

		name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
		line.flags = append(line.flags, word)
		line.names = append(line.names, name)
		switch {
		case hasValue: // --NAME=VALUE is complete
		case slices.Contains(cli.HelpFlag.Names(), name):
			line.help = name
		case !takesValue(flagOf(c, name)): // also an unknown flag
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

// followsSelector reports whether a word comes directly after the selector of rerun, and may therefore be a flag. A "--"
// there stays among the arguments, where it separates the selector from the command.
func followsSelector(c *cli.Command, arguments []string, word string) bool {
	hasSecondArgument := len(arguments) > 1 && c.Name == "rerun"
	return hasSecondArgument && word != "--" && selector.Resembles(arguments[len(arguments)-1])
}

// checkFlagNames returns a usage error for an unknown flag, and for a flag that is given under two of its names. The
// cli library does not detect the second mistake, nor an unknown flag such as -5 that does not start with a letter.
func checkFlagNames(c *cli.Command, names []string) error {
	typedAs := make(map[cli.Flag]string)
	for _, name := range names {
		f := flagOf(c, name)
		if f == nil {
			return usage(c.FullName(), "%s", help.UnknownFlag(c, name))
		}
		if earlier, ok := typedAs[f]; ok && earlier != name {
			return usage(c.FullName(), "%s", help.TwoForms(earlier, name))
		}
		typedAs[f] = name
	}
	return nil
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
	case "shell", "rerun", "extract": // a program may follow the run
		return arguments <= 1
	}
	return true
}
