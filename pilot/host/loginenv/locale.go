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

// PlainUTF8 is the locale that differs from the C locale only in its encoding.
const PlainUTF8 = "C.UTF-8"

// UserLocale returns the UTF-8 locale that the variables of a terminal select, or "" if they select another encoding.
// It returns [PlainUTF8] if they take the sort order or the format of numbers from another locale.
func UserLocale(getenv func(string) string) string {
	of := func(category string) string { return cmp.Or(getenv("LC_ALL"), getenv(category), getenv("LANG")) }
	name := of("LC_CTYPE")
	switch {
	case name == "" && runtime.GOOS == "windows": // it uses Unicode without any variable
		return PlainUTF8
	case !isUTF8(name):
		return ""
	case of("LC_COLLATE") != name || of("LC_NUMERIC") != name || len(name) > wire.MaxName:
		return PlainUTF8
	}
	return name
}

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

// Choose returns the value of LANG that gives UTF-8 to a worker, or "" if there is none. It prefers the host's own
// value, and then the user's locale.
func (installed Locales) Choose(host, user string) string {
	if len(installed) == 0 {
		installed = Locales{host, PlainUTF8}
	}

	for _, name := range slices.Concat([]string{host, user, PlainUTF8, "en_US.UTF-8"}, installed) {
		isSame := func(other string) bool { return normalLocale(other) == normalLocale(name) }
		if isUTF8(name) && slices.ContainsFunc(installed, isSame) {
			return name
		}
	}
	return ""
}

func isUTF8(locale string) bool { return strings.Contains(normalLocale(locale), "utf8") }

// normalLocale returns a form of a locale's name in which en_US.UTF-8 equals en_US.utf8.
func normalLocale(name string) string { return strings.ToLower(strings.ReplaceAll(name, "-", "")) }
