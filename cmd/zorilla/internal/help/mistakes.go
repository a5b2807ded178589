package help

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// badValue matches the flag library's error for an invalid number.
var badValue = lazyregexp.New(`^invalid value (".*") for flag -(\S+): strconv\.ParseInt: `)

// joined matches a one-letter flag that is directly followed by a number, as in -j4.
var joined = lazyregexp.New(`^([a-z])([0-9]+)$`)

// FlagMistake returns the message for an error from the flag parser, with a hint if a likely fix is known.
func FlagMistake(c *cli.Command, err error) string {
	text := err.Error()
	if name, ok := strings.CutPrefix(text, "flag provided but not defined: -"); ok {
		return UnknownFlag(c, name)
	}
	if name, ok := strings.CutPrefix(text, "flag needs an argument: "); ok {
		return dashed(strings.TrimLeft(name, "-")) + " needs a value"
	}
	if m := badValue.FindStringSubmatch(text); m != nil {
		return dashed(m[2]) + " " + m[1] + ": expected a whole number"
	}
	return text
}

// UnknownFlag returns the message for a flag that c does not have, with a hint if a likely fix is known.
func UnknownFlag(c *cli.Command, name string) string {
	var known []string
	for _, f := range c.Flags {
		known = append(known, shownNames(f)...)
	}
	if m := joined.FindStringSubmatch(name); m != nil && slices.Contains(known, m[1]) {
		return hint.Add("unknown flag -"+name, fmt.Sprintf("write -%s %s", m[1], m[2]))
	}

	text := "unknown flag " + dashed(name)
	if name == "in" && slices.Contains(known, "session") {
		return hint.Add(text, "use --session NAME to choose a session")
	}
	if advice := otherToolHint(name); advice != "" && (c.Name == "run" || c.Name == "plan") {
		return hint.Add(text, advice)
	}
	if n := format.Nearest(name, known); n != "" {
		return hint.Add(text, "did you mean "+dashed(n)+"?")
	}
	return text
}

// TwoForms returns the message for a flag that is given under two of its names.
func TwoForms(first, second string) string {
	return "cannot use two forms of the same flag: " + dashed(first) + " and " + dashed(second)
}

// UnknownCommand returns a hint for the unknown command name, or "" if there is no likely fix.
func UnknownCommand(name string, commands []*cli.Command) string {
	var known []string
	for _, c := range commands {
		if !c.Hidden {
			known = append(known, c.Name)
		}
	}
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
		return "run it with zorilla run " + usershell.Quote(name)
	}
	if n := format.Nearest(name, known); n != "" {
		return "did you mean " + n + "?"
	}
	if _, err := exec.LookPath(name); err == nil {
		return "run it with zorilla run " + usershell.Quote(name)
	}
	return ""
}
