package loginenv_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// getenvOf returns the getenv function for a list of K=V.
func getenvOf(list string) func(string) string {
	return func(name string) string {
		for kv := range strings.FieldsSeq(list) {
			if value, ok := strings.CutPrefix(kv, name+"="); ok {
				return value
			}
		}
		return ""
	}
}

func TestVariablesOfLocale(t *testing.T) {
	skip.UnlessUnix(t, "Windows has another default")
	const all = "C C.utf8 de_DE.utf8 en_US.utf8"
	for _, tt := range []struct{ user, installed, want string }{
		{"LANG=de_DE.UTF-8", all, "LANG=de_DE.UTF-8"},
		{"", all, "LANG=C"},
		{"LANG=de_DE.UTF-8 LC_ALL=POSIX", "", "LANG=C"},
		{"LANG=en_US.UTF-8 LC_COLLATE=C LC_NUMERIC=de_DE.UTF-8", all, "LANG=en_US.UTF-8 LC_COLLATE=C LC_NUMERIC=de_DE.UTF-8"},
		{"LANG=nl_NL.UTF-8", all, "LANG=en_US.UTF-8"},
		{"LANG=nl_NL.UTF-8", "C C.utf8 de_DE.utf8", "LANG=C.UTF-8"},
		{"LANG=nl_NL.UTF-8", "C de_DE.utf8", "LANG=de_DE.utf8"},
		{"LANG=nl_NL.UTF-8", "", "LANG=C.UTF-8"},
		{"LANG=nl_NL.UTF-8", "C POSIX", ""},
		{"LANG=de_DE.ISO-8859-1", all, ""},
		{"LC_CTYPE=UTF-8", all, "LANG=C.UTF-8 LC_COLLATE=C LC_MESSAGES=C LC_MONETARY=C LC_NUMERIC=C LC_TIME=C"}, // macOS
	} {
		user := loginenv.UserLocale(getenvOf(tt.user))
		got := loginenv.Locales(strings.Fields(tt.installed)).Variables(user)
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s with the locales %q: got %q, want %s", tt.user, tt.installed, got, tt.want)
		}
	}
}

// The categories come from a launcher, which a guest does not trust.
func TestCategoriesSetNoOtherVariable(t *testing.T) {
	user := loginenv.Locale{Name: loginenv.Plain, Categories: []string{"PATH=C"}}
	if got := loginenv.Locales(nil).Variables(user); len(got) != 1 {
		t.Errorf("got %q, want only LANG", got)
	}
}

func TestSetupNames(t *testing.T) {
	for line, want := range map[string]bool{
		"export A=1 DATA": true, "true && DATA=/x": true, "unset DATA": true, "setenv DATA /x": true,
		"echo $DATA": false, "module load DATA": false, "export DATASET=1 B=$DATA": false,
	} {
		if got := loginenv.SetupNames([]string{"", line}, "DATA"); got != want {
			t.Errorf("%s: got %v, want %v", line, got, want)
		}
	}
}

func TestTimeZone(t *testing.T) {
	for value, want := range map[string]string{
		"Asia/Tokyo": "Asia/Tokyo", ":Asia/Tokyo": "Asia/Tokyo", "<+03>-3": "<+03>-3", "/home/me/zone": "",
		":/usr/share/zoneinfo/Asia/Tokyo": "Asia/Tokyo",
	} {
		if got := loginenv.TimeZone(getenvOf("TZ=" + value)); got != want {
			t.Errorf("TZ=%s: got %q, want %q", value, got, want)
		}
	}
	for name, want := range map[string]bool{"CET-1CEST": true, "Mars/Olympus": false, "": false, "Etc/../../../../etc/passwd": false} {
		if got := loginenv.HasTimeZone(name); got != want {
			t.Errorf("HasTimeZone(%q) = %v, want %v", name, got, want)
		}
	}
}
