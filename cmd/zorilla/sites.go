package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// chosenSites returns the sites of a command line, with the backends that reach them. Words
// are names of the sites file, which flag may name, URLs, or hosts as ssh knows them: for the
// last two no file is needed. Without any word they are all sites of the file, and without a
// file this machine.
func chosenSites(flag string, words []string) ([]*sites.Site, []gat.Backend, error) {
	b := &backends{list: all.Registry()}
	list, path := []*sites.Site{sites.LocalSite()}, ""
	if flag != "" || len(words) == 0 || slices.ContainsFunc(words, b.needFile) {
		var err error
		if path, err = sites.Find(flag); err != nil {
			return nil, nil, err
		}
		if path != "" {
			file, err := sites.Read(path, b.rules())
			if err != nil {
				return nil, nil, err
			}
			list = file.List
		}
	}
	if len(words) == 0 {
		return list, b.list, nil
	}
	var names []string
	var typed []*sites.Site
	for i, w := range words {
		if slices.Contains(words[:i], w) {
			continue
		}
		site := sites.FromHost
		switch {
		case sites.IsURL(w):
			site = sites.FromURL
		case slices.ContainsFunc(list, func(s *sites.Site) bool { return s.Name == w }) || !isHost(w):
			names = append(names, w)
			continue
		}
		s, err := site(w, b.rules())
		if err != nil {
			return nil, nil, fmt.Errorf("--site: %w", err)
		}
		typed = append(typed, s)
	}
	if len(names) == 0 {
		sites.NameTyped(typed, nil)
		return typed, b.list, nil
	}
	named, err := sites.Select(list, names)
	if err != nil {
		if path != "" {
			err = fmt.Errorf("%s: %w", path, err)
		}
		return nil, nil, fmt.Errorf("%w; a host that is not in ~/.ssh/config is written as a URL, such as ssh://me@host", err)
	}
	sites.NameTyped(typed, named)
	return append(named, typed...), b.list, nil
}

// isHost reports whether a word that is no URL means a host: it is one of ~/.ssh/config, or
// has what no name of a site has.
func isHost(word string) bool {
	return strings.ContainsAny(word, ".@:") || all.IsHost(word)
}

// readSites reads a sites file.
func readSites(path string) (*sites.File, []gat.Backend, error) {
	b := &backends{list: all.Registry()}
	file, err := sites.Read(path, b.rules())
	return file, b.list, err
}

// backends are those there are, those that a sites file describes, and those that are
// programs of the user's.
type backends struct{ list []gat.Backend }

// needFile reports whether the sites file may be needed to know what a word means: it may have
// a site of that name, or describe the queueing system of a URL.
func (b *backends) needFile(word string) bool {
	scheme, _, _ := strings.Cut(word, ":")
	return !sites.IsURL(word) || gat.Serving(b.list, scheme) == nil
}

// rules are what sites may be with the backends, which become more as sites name them.
func (b *backends) rules() sites.Rules {
	return sites.Rules{
		Dialect: func(d gat.CustomDialect) error {
			if gat.Serving(b.list, d.Name+"+ssh") != nil {
				return fmt.Errorf("there is a dialect of that name already; write another")
			}
			more, err := all.Custom(b.list, d)
			b.list = append(b.list, more...)
			return err
		},
		URL: func(u *url.URL) error {
			if gat.Serving(b.list, u.Scheme) == nil {
				if own, ok := all.Program(b.list, u.Scheme); ok {
					b.list = append(b.list, own)
				}
			}
			return checkURL(b.list, u)
		},
		Kind: func(u *url.URL) gat.Kind { return gat.KindOf(gat.Serving(b.list, u.Scheme)) },
		Site: func(s *sites.Site) error { return checkQueue(b.list, s) },
	}
}

// checkQueue says what a queueing system cannot be asked for, before anybody asks.
func checkQueue(backends []gat.Backend, s *sites.Site) error {
	for _, u := range s.URLs {
		r, ok := gat.Serving(backends, u.Scheme).(gat.Renderer)
		if !ok {
			continue
		}
		_, err := r.Render(u, provision.SampleJob(s))
		if e, ok := errors.AsType[*gat.Error](err); ok {
			if e.Advice() != "" {
				return fmt.Errorf("%w (%s)", e.Err, e.Advice())
			}
			return e.Err
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkURL says what is wrong with a site's URL.
func checkURL(backends []gat.Backend, u *url.URL) error {
	if b := gat.Serving(backends, u.Scheme); b != nil {
		return b.Check(u)
	}
	var known []string
	for _, b := range backends {
		known = append(known, b.Schemes()...)
	}
	slices.Sort(known)
	name := u.Scheme[strings.LastIndex(u.Scheme, "+")+1:]
	return fmt.Errorf("%q has the unknown scheme %q; known are %s; another one needs a program %s%s on PATH", u.Redacted(), u.Scheme, strings.Join(known, ", "), plugin.Prefix, name)
}
