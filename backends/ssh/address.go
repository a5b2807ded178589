package ssh

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
)

// maxJumps bounds the chain of jump hosts in a URL.
const maxJumps = 8

// An endpoint is one SSH server and the user to log in as. Before the configuration is applied, the user
// and the port may be missing, and the host may be an alias from the user's configuration. See [hop].
type endpoint struct {
	user string // empty means as configured, else the local user's name
	host string // name or address, without brackets
	port string // empty means as configured, else 22
}

func (e endpoint) addr() string { return net.JoinHostPort(e.host, e.port) }

func (e endpoint) String() string {
	host := e.host
	if e.port != "22" && e.port != "" {
		host = e.addr()
	}
	if e.user == "" {
		return host
	}
	return e.user + "@" + host
}

// An address is a parsed ssh URL.
type address struct {
	endpoint
	jumps    []endpoint
	identity string // path of a key; empty means as configured
}

// Hints that show the syntax of an address.
const (
	urlSyntax      = "write ssh://[user@]host[:port]"
	endpointSyntax = "write [user@]host[:port]"
	ipv6Syntax     = "write [address]:port"
	optionSyntax   = "write ?jump=HOST&identity=/PATH; there are no other options"
)

// syntaxErrorf returns an error with a hint that shows the correct syntax.
func syntaxErrorf(syntax, format string, args ...any) error {
	return hint.Errorf(fmt.Errorf(format, args...), "%s", syntax)
}

// parseURL parses and validates an ssh URL.
func parseURL(u *url.URL) (address, error) {
	var a address
	if u == nil {
		return a, syntaxErrorf(urlSyntax, "the URL is missing")
	}
	if u.Scheme != "ssh" {
		return a, syntaxErrorf(urlSyntax, "the URL's scheme is %q, not ssh", u.Scheme)
	}
	if u.Opaque != "" || u.Host == "" {
		return a, syntaxErrorf(urlSyntax, "the URL has no host")
	}
	if u.User != nil {
		if _, has := u.User.Password(); has {
			return a, syntaxErrorf(urlSyntax, "the URL must not contain a password")
		}
	}
	if u.Path != "" && u.Path != "/" {
		return a, syntaxErrorf(urlSyntax, "the URL must not have a path (%s)", u.Path)
	}
	if u.Fragment != "" {
		return a, syntaxErrorf(urlSyntax, "the URL must not have a fragment (#%s)", u.Fragment)
	}

	var err error
	name := ""
	if u.User != nil {
		name = u.User.Username()
		if name == "" {
			return a, syntaxErrorf(urlSyntax, "the URL has no user name before the @")
		}
	}
	if a.endpoint, err = makeEndpoint(name, u.Hostname(), u.Port()); err != nil {
		return a, err
	}
	if strings.HasSuffix(u.Host, ":") {
		return a, syntaxErrorf(urlSyntax, "the URL has no port after the colon")
	}

	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return a, syntaxErrorf(optionSyntax, "the URL's options are malformed: %w", err)
	}
	for k, v := range q {
		if len(v) > 1 {
			return a, fmt.Errorf("the URL has the option %s more than once", k)
		}
		switch k {
		case "jump":
			for h := range strings.SplitSeq(v[0], ",") {
				e, err := parseEndpoint(h)
				if err != nil {
					return a, fmt.Errorf("jump host %q: %w", h, err)
				}
				a.jumps = append(a.jumps, e)
			}
			if len(a.jumps) > maxJumps {
				return a, fmt.Errorf("the URL has %d jump hosts, and the limit is %d", len(a.jumps), maxJumps)
			}
		case "identity":
			a.identity = v[0]
			if !path.IsAbs(a.identity) && !filepath.IsAbs(a.identity) && !strings.HasPrefix(a.identity, "~/") {
				return a, syntaxErrorf("write identity=/PATH or identity=~/PATH", "the identity %s is not an absolute path", quoted.Path(v[0]))
			}
		default:
			return a, syntaxErrorf(optionSyntax, "unknown option %q in the URL", k)
		}
	}

	return a, nil
}

// parseEndpoint parses "[user@]host[:port]".
func parseEndpoint(s string) (endpoint, error) {
	name, rest, ok := cutLast(s, "@")
	if !ok {
		name = ""
		rest = s
	} else if name == "" {
		return endpoint{}, syntaxErrorf(endpointSyntax, "the user name before the @ is missing")
	}

	host := rest
	port := ""
	switch {
	case strings.HasPrefix(rest, "["):
		end := strings.IndexByte(rest, ']')
		if end < 0 {
			return endpoint{}, syntaxErrorf(ipv6Syntax, "the closing bracket ] is missing")
		}
		host = rest[1:end]
		if tail := rest[end+1:]; tail != "" {
			port = strings.TrimPrefix(tail, ":")
			if port == tail || port == "" {
				return endpoint{}, syntaxErrorf(ipv6Syntax, "only a colon and a port may follow the bracket ]")
			}
		}
	case strings.Count(rest, ":") == 1:
		host, port, _ = strings.Cut(rest, ":")
		if port == "" {
			return endpoint{}, syntaxErrorf(endpointSyntax, "the port after the colon is missing")
		}
	}
	return makeEndpoint(name, host, port)
}

// makeEndpoint validates the parts and returns the endpoint. The parts are restricted because they appear
// in commands that error messages suggest.
func makeEndpoint(name, host, port string) (endpoint, error) {
	if n, err := strconv.ParseUint(port, 10, 16); port != "" && (err != nil || n == 0) {
		return endpoint{}, fmt.Errorf("the port %q is not a number from 1 to 65535", port)
	}

	unsafeInUser := func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`'"\$;&|<>()*?!`+"`", r)
	}
	if strings.ContainsFunc(name, unsafeInUser) || strings.HasPrefix(name, "-") {
		return endpoint{}, fmt.Errorf("the user name %q contains invalid characters", name)
	}

	if host == "" {
		return endpoint{}, syntaxErrorf(endpointSyntax, "the host name is missing")
	}
	unsafeInHost := func(r rune) bool {
		return !strings.ContainsRune(".-_", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	if ip, err := netip.ParseAddr(host); err != nil || strings.ContainsFunc(ip.Zone(), unsafeInHost) {
		if strings.ContainsFunc(host, unsafeInHost) || strings.HasPrefix(host, "-") || len(host) > 253 {
			return endpoint{}, fmt.Errorf("%q is not a valid host name or IP address", host)
		}
	}
	return endpoint{user: name, host: host, port: port}, nil
}

func cutLast(s, sep string) (before, after string, ok bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+len(sep):], true
}

// redact formats a URL for messages, with any password hidden.
func redact(u *url.URL) string {
	if u == nil {
		return ""
	}
	return u.Redacted()
}

// shellHost returns the arguments with which ssh(1) connects to e.
func (e endpoint) shellHost() string {
	var b []string
	if e.port != "22" && e.port != "" {
		b = append(b, "-p", e.port)
	}
	host := e.host
	if e.user != "" {
		host = e.user + "@" + host
	}
	return strings.Join(append(b, host), " ")
}
