package sites

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/compat/hostlist"
)

// parseHosts expands pattern to at most limit hosts, and applies [parseHost] to each.
func parseHosts(pattern string, limit int) ([]string, error) {
	hosts, err := hostlist.Expand(pattern, limit)
	if err != nil {
		return nil, err
	}
	for i, host := range hosts {
		if hosts[i], err = parseHost(host); err != nil {
			return nil, err
		}
	}
	return hosts, nil
}

// parseHost reads the address of a host in any form that a site's url takes, with or
// without "ssh://", and returns it as "[user@]host[:port]".
func parseHost(s string) (string, error) {
	user := ""
	host := strings.TrimSuffix(strings.TrimPrefix(s, "ssh://"), "/")
	port := ""
	if i := strings.LastIndexByte(host, '@'); i >= 0 {
		user = host[:i+1]
		host = host[i+1:]
		if i == 0 {
			return "", fmt.Errorf(`%q has no user before "@"`, s)
		}
		if plain, err := url.PathUnescape(user); err == nil && strings.HasPrefix(s, "ssh://") {
			user = plain
		}
	}

	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
		return user + "[" + host + "]", nil
	}

	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		if n, err := strconv.Atoi(host[i+1:]); err != nil || n < 1 || n > 65535 {
			return "", fmt.Errorf("%q has the port %q, but a port must be from 1 to 65535", s, host[i+1:])
		}
		port = host[i:]
		host = host[:i]
	}

	name := host
	if inside, ok := strings.CutPrefix(host, "["); ok {
		inside = strings.TrimSuffix(inside, "]")
		if ip, err := netip.ParseAddr(inside); err != nil || !ip.Is6() {
			return "", hint.Errorf(fmt.Errorf("%q is not an IPv6 address", host), "write, for example, [2001:db8::7]:22")
		}
		name = "address"
	}

	invalid := func(c rune) bool {
		return c <= ' ' || c >= 0x7f || strings.ContainsRune(`/\]"'$;&|<>*?(){}:`+"`", c)
	}
	validName := name != "" && name[0] != '-'
	if !validName || len(s) > 255 || strings.ContainsFunc(user+name, invalid) {
		return "", hint.Errorf(fmt.Errorf("%q is not a host", s), "write NAME, USER@NAME or NAME:PORT")
	}
	return user + host + port, nil
}
