package record

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// MaskSecrets returns a copy of a command line without the values that may be secrets: those of --env
// variables, and the commands of --set setup=COMMAND.
func MaskSecrets(command []string) []string {
	masked := slices.Clone(command)
	for i, arg := range command {
		flag, value, joined := strings.Cut(arg, "=")
		if joined && holdsSecret(flag, value) {
			masked[i] = flag + "=" + maskValue(value)
		} else if i > 0 && holdsSecret(command[i-1], arg) {
			masked[i] = maskValue(arg)
		}
	}
	return masked
}

// IsMasked reports whether [MaskSecrets] may have removed a value from a command line.
func IsMasked(command []string) bool {
	return slices.ContainsFunc(command, func(arg string) bool { return strings.HasSuffix(arg, maskValue("=")) })
}

// These match the parts of a file's URL that may be secret, and capture the text before them. They do not match the URLs
// of sites, whose queries are options.
var (
	urlLogin = lazyregexp.New(`(?i)((?:http|ftp)s?://)[^\s/?#"']+@`)
	urlQuery = lazyregexp.New(`(?i)((?:(?:http|ftp|dav)s?|s3|gs|root)://[^\s?#"']*)\?[^\s#"']+`)
)

// PublicCommand returns a command line for records and reports. It is like [MaskSecrets], but also removes the logins
// and queries of URLs.
func PublicCommand(command []string) []string {
	masked := MaskSecrets(command)
	for i, arg := range masked {
		masked[i] = PublicText(arg)
	}
	return masked
}

// PublicText removes the logins and queries of the URLs in a text.
func PublicText(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return urlQuery.ReplaceAllString(urlLogin.ReplaceAllString(text, "$1"), "$1?...")
}

// holdsSecret reports whether the value of a flag, which has the form NAME=VALUE, may contain a secret.
func holdsSecret(flag, value string) bool {
	switch flag {
	case "--env", "-env":
		return true
	case "--set", "-set":
		key, _, _ := strings.Cut(value, "=")
		return strings.HasSuffix("."+strings.TrimSpace(key), ".setup")
	}
	return false
}

// maxCommand is the maximum recorded length of a command line, in bytes.
const maxCommand = 16 << 10

// ShortCommand truncates a command line to 16 KiB. It replaces the omitted arguments with their count.
func ShortCommand(command []string) []string {
	left := maxCommand
	for i, arg := range command {
		left -= len(arg) + 1
		if left < 0 {
			return append(slices.Clone(command[:i]), fmt.Sprintf("... (%d more)", len(command)-i))
		}
	}
	return command
}

func maskValue(kv string) string {
	if name, _, ok := strings.Cut(kv, "="); ok {
		return name + "=..."
	}
	return kv
}

// UserName returns the name of the user who runs this program.
func UserName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return cmp.Or(os.Getenv("USER"), os.Getenv("USERNAME"))
}
