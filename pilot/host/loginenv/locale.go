package loginenv

import (
	"cmp"
	"context"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The locales that have the rules of no language. PlainUTF8 differs from Plain only in its encoding.
const (
	Plain     = "C"
	PlainUTF8 = "C.UTF-8"
)

// A Locale holds the locale names that LANG and the LC_* variables select.
type Locale struct {
	Name       string   // the locale of the encoding
	Categories []string // the categories that have another locale, such as LC_NUMERIC=de_DE.UTF-8
}

// categories are those besides LC_CTYPE that can change the output of a program.
var categories = strings.Fields("LC_COLLATE LC_MESSAGES LC_MONETARY LC_NUMERIC LC_TIME")

// UserLocale returns the locale of the programs that have the given variables.
func UserLocale(getenv func(string) string) Locale {
	unset := Plain
	if runtime.GOOS == "windows" { // it uses Unicode without any variable
		unset = PlainUTF8
	}
	of := func(category string) string {
		name := cmp.Or(getenv("LC_ALL"), getenv(category), getenv("LANG"), unset)
		if name == "POSIX" || len(category+"="+name) > wire.MaxName {
			return unset
		}
		return name
	}

	l := Locale{Name: of("LC_CTYPE")}
	for _, category := range categories {
		if name := of(category); name != l.Name {
			l.Categories = append(l.Categories, category+"="+name)
		}
	}
	return l
}

// Equal reports whether two locales have the same names.
func (l Locale) Equal(other Locale) bool {
	return l.Name == other.Name && slices.Equal(l.Categories, other.Categories)
}

// IsUTF8 reports whether the locale's encoding is UTF-8.
func (l Locale) IsUTF8() bool { return isUTF8(l.Name) }

// Locales lists the names of a host's locales. It is empty if they are unknown.
type Locales []string

// InstalledLocales returns the locales that programs with the environment env can use. It returns an error only
// if ctx ends.
func InstalledLocales(ctx context.Context, env []string) (Locales, error) {
	cmd := exec.CommandContext(ctx, "/usr/bin/env", "locale", "-a")
	cmd.Env = env
	cmd.WaitDelay = drainTimeout
	out, _ := cmd.Output() // a small system has no such program
	return strings.Fields(string(out)), context.Cause(ctx)
}

// Variables returns the variables that come closest to the user's locale, for an environment without any LC_*. It returns
// nil if the host has no locale with that encoding.
func (installed Locales) Variables(user Locale) []string {
	name := installed.closestTo(user.Name)
	if name == "" {
		return nil
	}

	variables := []string{"LANG=" + name}
	for _, kv := range user.Categories {
		category, wanted, _ := strings.Cut(kv, "=")
		if other := installed.closestTo(wanted); other != "" && slices.Contains(categories, category) {
			variables = append(variables, category+"="+other)
		}
	}
	return variables
}

// ForScript returns the variable that gives UTF-8 to a job script, or nil if the host's LANG does that or no locale would.
func (installed Locales) ForScript(host string, user Locale) []string {
	hasUTF8 := isUTF8(host) && (len(installed) == 0 || installed.has(host))
	name := installed.closestTo(user.Name)
	if hasUTF8 || name == "" {
		return nil
	}
	return []string{"LANG=" + name}
}

// closestTo returns a locale if it is installed. For a missing one with UTF-8 it returns a substitute, and else "".
func (installed Locales) closestTo(name string) string {
	switch {
	case name == Plain, installed.has(name):
		return name
	case !isUTF8(name):
		return ""
	case len(installed) == 0:
		return PlainUTF8
	}

	substitutes := []string{PlainUTF8, "en_US.UTF-8"}
	isOfLanguage := strings.Contains(name, "_")
	if isOfLanguage { // most languages sort as English does, and unlike C
		slices.Reverse(substitutes)
	}
	for _, other := range slices.Concat(substitutes, installed) {
		if isUTF8(other) && installed.has(other) {
			return other
		}
	}
	return ""
}

func (installed Locales) has(name string) bool {
	return slices.ContainsFunc(installed, func(other string) bool { return normalLocale(other) == normalLocale(name) })
}

func isUTF8(locale string) bool { return strings.Contains(normalLocale(locale), "utf8") }

// normalLocale returns a form of a locale's name in which en_US.UTF-8 equals en_US.utf8.
func normalLocale(name string) string { return strings.ToLower(strings.ReplaceAll(name, "-", "")) }
