package openssh

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// An address is a parsed openssh URL. All other settings come from ssh's configuration.
type address struct {
	user  string // empty means ssh's default
	alias string // what the user types after ssh
	port  string // empty means ssh's default
}

func (a address) String() string {
	s := a.alias
	if strings.Contains(s, ":") && a.port != "" {
		s = "[" + s + "]"
	}
	if a.user != "" {
		s = a.user + "@" + s
	}
	if a.port != "" {
		s += ":" + a.port
	}
	return s
}

// args returns the ssh arguments that name the destination.
func (a address) args() []string {
	var args []string
	if a.user != "" {
		args = append(args, "-l", a.user)
	}
	if a.port != "" {
		args = append(args, "-p", a.port)
	}
	return append(args, a.alias)
}

// command returns the command with which the user can log in manually.
func (a address) command() string { return "ssh " + strings.Join(a.args(), " ") }

// parseURL parses and validates an openssh URL.
func parseURL(u *url.URL) (address, error) {
	invalid := func(format string, args ...any) error {
		return hint.Errorf(fmt.Errorf(format, args...), "write openssh://[user@]alias[:port]")
	}

	var a address
	switch {
	case u == nil:
		return a, invalid("the URL is missing")
	case u.Scheme != "openssh":
		return a, invalid("the URL's scheme is %q, not openssh", u.Scheme)
	case u.Opaque != "" || u.Host == "":
		return a, invalid("the URL has no host")
	case u.Path != "" && u.Path != "/":
		return a, invalid("the URL must not have a path (%s)", u.Path)
	case u.RawQuery != "" || u.ForceQuery:
		err := fmt.Errorf("an openssh URL must not have options (?%s)", u.RawQuery)
		return a, hint.Errorf(err, "put the options in ~/.ssh/config under `Host %s`", u.Hostname())
	case u.Fragment != "":
		return a, invalid("the URL must not have a fragment (#%s)", u.Fragment)
	case strings.HasSuffix(u.Host, ":"):
		return a, invalid("the URL has no port after the colon")
	}

	if u.User != nil {
		if _, has := u.User.Password(); has {
			return a, invalid("the URL must not contain a password")
		}
		a.user = u.User.Username()
		if a.user == "" {
			return a, invalid("the URL has no user name before the @")
		}
	}

	a.alias = u.Hostname()
	a.port = u.Port()
	if n, err := strconv.ParseUint(a.port, 10, 16); a.port != "" && (err != nil || n == 0) {
		return a, fmt.Errorf("the port %q is not a number from 1 to 65535", a.port)
	}

	// The user and the alias are restricted because ssh passes them on to commands in the user's
	// configuration, and because they appear in commands that error messages suggest.
	unsafeInUser := func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`'"\$;&|<>()*?!`+"`", r)
	}
	if strings.HasPrefix(a.user, "-") || strings.ContainsFunc(a.user, unsafeInUser) {
		return a, fmt.Errorf("the user name %q contains invalid characters", a.user)
	}

	if _, err := netip.ParseAddr(a.alias); err == nil {
		return a, nil
	}
	unsafeInHost := func(r rune) bool {
		return !strings.ContainsRune(".-_", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	if strings.HasPrefix(a.alias, "-") || len(a.alias) > 253 || strings.ContainsFunc(a.alias, unsafeInHost) {
		return a, fmt.Errorf("%q is not a valid host name or IP address", a.alias)
	}
	return a, nil
}
