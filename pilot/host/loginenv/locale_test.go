package loginenv_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

func TestUserLocale(t *testing.T) {
	for _, tt := range []struct {
		env  map[string]string
		want string
	}{
		{map[string]string{"LANG": "de_DE.UTF-8"}, "de_DE.UTF-8"},
		{map[string]string{"LANG": "de_DE.UTF-8", "LC_ALL": "C"}, ""},
		{map[string]string{"LANG": "de_DE.UTF-8", "LC_COLLATE": "C"}, "C.UTF-8"},
		{map[string]string{"LANG": "de_DE.ISO-8859-1"}, ""},
		{map[string]string{"LC_CTYPE": "UTF-8"}, "C.UTF-8"}, // macOS
	} {
		if got := loginenv.UserLocale(func(name string) string { return tt.env[name] }); got != tt.want {
			t.Errorf("UserLocale(%v) = %q, want %q", tt.env, got, tt.want)
		}
	}
}

func TestChooseLocale(t *testing.T) {
	const user = "de_DE.UTF-8"
	for _, tt := range []struct{ installed, host, want string }{
		{"C C.utf8 de_DE.utf8 fr_FR.utf8", "fr_FR.UTF-8", "fr_FR.UTF-8"},
		{"C C.utf8 de_DE.utf8", "C", user},
		{"C C.utf8", "fr_FR.UTF-8", "C.UTF-8"},
		{"C aa_DJ.utf8 en_US.utf8", "", "en_US.UTF-8"},
		{"C POSIX", "", ""},
		{"", "", "C.UTF-8"},
	} {
		if got := loginenv.Locales(strings.Fields(tt.installed)).Choose(tt.host, user); got != tt.want {
			t.Errorf("with the locales %q and LANG=%s: got %q, want %q", tt.installed, tt.host, got, tt.want)
		}
	}
}
