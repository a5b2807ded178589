package sites

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// schemed matches words that are URLs: "host:22" is none.
var schemed = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]*:(//|$)`)

// IsURL reports whether a word that was typed is a URL, and not a name.
func IsURL(word string) bool { return schemed.MatchString(word) }

// FromURL returns the site that a URL alone describes, as one of a sites file that has no
// other key. It has no name yet, see [NameTyped].
func FromURL(text string, rules Rules) (*Site, error) {
	u, err := url.Parse(text)
	if err != nil { // the parser's text repeats the URL, which may hold a password
		return nil, errors.New("not a URL; write for example ssh://me@head.example.org")
	}
	if rules.URL != nil {
		if err := rules.URL(u); err != nil {
			return nil, err
		}
	}
	s := &Site{URLs: []*url.URL{u}}
	if rules.Kind != nil {
		s.Kind = rules.Kind(u)
	}
	if s.isLocal() {
		own := LocalSite()
		own.URLs = s.URLs
		return own, nil
	}
	return s, nil
}

// FromHost returns the site of a host that is given as for ssh: "[user@]name[:port]". It is
// looked at first, see [Site.Look].
func FromHost(text string, rules Rules) (*Site, error) {
	host, err := parseHost(text)
	if err != nil {
		return nil, err
	}
	u := &url.URL{Scheme: "ssh", Host: host}
	if i := strings.LastIndexByte(host, '@'); i >= 0 {
		u.User, u.Host = url.User(host[:i]), host[i+1:]
	}
	s, err := FromURL(u.String(), rules)
	if err == nil {
		s.Look = true
	}
	return s, err
}

// Looked returns a site whose host is to be looked at first as what that look finds it to be.
// From then on g, which is logged in there, is of that kind too.
func (s *Site) Looked(ctx context.Context, g *gat.Site) (*Site, error) {
	found := *s
	found.Look = false
	name, err := g.FindQueue(ctx)
	if err == nil && name != "" {
		found.URLs, found.Kind, err = g.UseQueue(name)
	}
	return &found, err
}

// NameTyped gives sites that were typed names of their own, from their hosts: the first
// part of a host's name, all of it where another site has that.
func NameTyped(typed, others []*Site) {
	taken := make(map[string]bool)
	for _, s := range others {
		taken[s.Name] = true
	}
	for _, s := range typed {
		host := strings.ToLower(s.URLs[0].Hostname())
		short, _, _ := strings.Cut(host, ".")
		if _, err := netip.ParseAddr(host); err == nil {
			short = host
		}
		s.Name = siteName(short)
		if taken[s.Name] {
			s.Name = siteName(host)
		}
		for n := 2; taken[s.Name]; n++ {
			end := fmt.Sprint("-", n)
			s.Name = cut(siteName(short), maxSiteName-len(end)) + end
		}
		taken[s.Name] = true
	}
}

// siteName makes the name of a site of a host's.
func siteName(host string) string {
	name := strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' {
			return c
		}
		return '-'
	}, host)
	name = cut(strings.Trim(name, "-"), maxSiteName)
	if name == "" {
		return "local" // a URL without a host is this machine
	}
	return name
}

func cut(name string, most int) string {
	return strings.TrimRight(name[:min(len(name), most)], "-")
}
