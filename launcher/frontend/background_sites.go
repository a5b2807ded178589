package frontend

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A SessionSkippedError explains why [Connect] does not use a background session that has some of the
// requested sites. It matches [ErrNoSession].
type SessionSkippedError struct {
	Session string
	Reason  string // a phrase whose subject is the session, such as "has no site lab"
}

func (e *SessionSkippedError) Error() string {
	return fmt.Sprintf("starting new machines, because session %s %s", e.Session, e.Reason)
}

// Unwrap returns [ErrNoSession].
func (e *SessionSkippedError) Unwrap() error { return ErrNoSession }

// connectBySites returns the first background session that has all of cfg.Sites. It tries the default
// session first.
func connectBySites(ctx context.Context, cfg Config) (*Session, error) {
	state, err := record.OpenState(cfg.StateDir)
	if err != nil {
		return nil, ErrNoSession // starting a new session will fail in the same way and report the error
	}

	up, _ := state.SessionNames()
	if len(up) == 0 {
		return nil, ErrNoSession
	}
	if i := slices.Index(up, daemon.DefaultName); i > 0 {
		up[0], up[i] = up[i], up[0]
	}

	typed := cfg.typedSites()
	skipped := ErrNoSession
	for _, name := range up {
		client, err := daemon.Find(cfg.StateDir, name)
		if err != nil {
			continue // the session has just ended
		}

		info, err := client.Info(ctx)
		if err != nil {
			skipped = &SessionSkippedError{Session: name, Reason: "does not respond"}
			continue
		}

		names, missing := matchSites(typed, info)
		hasName := func(site typedSite) bool { return info.Addresses[site.arg] != "" }
		if len(names) == 0 && !slices.ContainsFunc(typed, hasName) {
			continue
		}

		reason := sitesProblem(names, missing, info)
		if flag := workload.FlagNeedingNewSession(&cfg.Machines); reason == "" && flag != "" {
			reason = "cannot apply " + flag
		}
		if reason == "" {
			return backgroundSession(cfg, client, info, names), nil
		}
		skipped = &SessionSkippedError{Session: name, Reason: reason}
	}
	return nil, skipped
}

// A typedSite is a site as the user gave it in Config.Sites: a name, a URL or a host.
type typedSite struct {
	arg  string
	site *sites.Site // the site that arg selects for a new session; nil if arg selects none
}

func (cfg *Config) typedSites() []typedSite {
	var list []typedSite
	for _, arg := range cfg.Sites {
		typed := typedSite{arg: arg}
		chosen, err := sites.Choose(provision.RulesOf(cfg.newCatalog()), cfg.Dir, cfg.SitesFile, []string{arg})
		if err == nil {
			typed.site = chosen[0]
		}
		list = append(list, typed)
	}
	return list
}

// matchSites returns the sorted names of the session's sites that the user means, and the arguments that
// match none.
//
// A name matches the site of that name, unless the current sites file defines it as other machines. A URL
// or a host matches the sites with that address.
func matchSites(typed []typedSite, info Info) (names, missing []string) {
	for _, t := range typed {
		before := len(names)
		address, hasName := info.Addresses[t.arg]
		inFile := t.site != nil && t.site.File != ""
		switch {
		case hasName && (!inFile || t.site.HasAddress(address)):
			names = append(names, t.arg)
		case t.site != nil && !inFile:
			for _, name := range slices.Sorted(maps.Keys(info.Addresses)) {
				if t.site.HasAddress(info.Addresses[name]) {
					names = append(names, name)
				}
			}
		}
		if len(names) == before {
			missing = append(missing, t.label())
		}
	}
	slices.Sort(names)
	return slices.Compact(names), missing
}

// label names the site in a message, without any password of its URL.
func (t typedSite) label() string {
	switch {
	case !sites.IsURL(t.arg):
		return t.arg
	case t.site != nil:
		return t.site.Address()
	}
	return "with that URL"
}

// sitesProblem returns why a session cannot run a job at the sites that [matchSites] has returned, or "".
func sitesProblem(names, missing []string, info Info) string {
	for _, name := range missing {
		if address, ok := info.Addresses[name]; ok {
			return fmt.Sprintf("has a different site %s (%s)", name, address)
		}
	}
	if n := len(missing); n > 0 {
		return fmt.Sprintf("has no %s %s", format.Plural(n, "site"), strings.Join(missing, ", "))
	}

	restriction := wire.Requirements{Sites: names}
	if len(names) < len(info.Addresses) && restriction.Validate() != nil {
		return fmt.Sprintf("cannot restrict a job to as many as %d sites", len(names))
	}
	for _, site := range info.Sites {
		if site.State == record.SiteFailed && slices.Contains(names, site.Site) {
			return "could not start pilots at site " + site.Site
		}
	}
	return ""
}

// onlySites returns a copy of info that has only the named sites and their pilots. If names is empty, it
// returns info unchanged.
func onlySites(info Info, names []string) Info {
	if len(names) == 0 {
		return info
	}
	info.Sites = slices.DeleteFunc(info.Sites, func(s record.SiteChanged) bool { return !slices.Contains(names, s.Site) })
	info.RemoteSites = slices.DeleteFunc(info.RemoteSites, func(name string) bool { return !slices.Contains(names, name) })
	info.PackageSites = slices.DeleteFunc(info.PackageSites, func(s software.Site) bool { return !slices.Contains(names, s.Name) })
	info.Remote = len(info.RemoteSites) > 0
	info.Pilots = slices.DeleteFunc(info.Pilots, func(p wire.Peer) bool { return !slices.Contains(names, p.Site) })
	return info
}
