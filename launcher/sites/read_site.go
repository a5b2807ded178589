package sites

import (
	"maps"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// site reads the table of one site. The argument s has the site's name and position. Every site is built
// here, whether it comes from a file, from --site or from an [Entry].
func (r *sitesReader) site(s Site, t map[string]any) *Site {
	path := []string{"site", s.Name}
	before := len(r.errs)

	// The URLs come first, because the kind of site determines the meaning of the other keys.
	urls := maps.Clone(t)
	others := maps.Clone(t)
	maps.DeleteFunc(urls, func(name string, _ any) bool { return name != "url" })
	delete(others, "url")
	r.table(path, s.Name, urls, &s, false)
	r.checkURLs(path, t, &s)
	r.table(path, s.Name, others, &s, false)

	if len(s.URLs) > 0 {
		r.inherit(t, &s)
		r.rejectMisplaced(path, t, &s)
		r.checkCombination(path, t, &s)
	}

	if r.rules.Site != nil && len(r.errs) == before {
		if err := r.rules.Site(&s); err != nil {
			r.errorf(path, s.Name, "%v", err)
		}
	}
	return &s
}

// checkURLs sets the kind of a site, and checks that all its URLs are of that kind.
func (r *sitesReader) checkURLs(path []string, t map[string]any, s *Site) {
	if _, ok := t["url"]; !ok {
		r.errorf(path, s.Name, `the key "url" is missing`)
		r.hintf(`add, for example, url = "ssh://me@head.example.org"`)
	}
	if len(s.URLs) == 0 || r.rules.Kind == nil {
		return
	}

	s.Kind = r.rules.Kind(s.URLs[0])
	for _, u := range s.URLs[1:] {
		switch other := (Site{Kind: r.rules.Kind(u)}); {
		case s.Kind.MakesHosts:
			r.errorf(append(path, "url"), s.Name, "a cloud has only one URL")
			r.hintf("define one site for each region")
			return
		case other.isLocal() != s.isLocal():
			r.errorf(append(path, "url"), s.Name, "%q is this machine, but the other URLs are remote", "local:")
			r.hintf("define two sites")
			return
		case other.Kind.MakesHosts:
			r.errorf(append(path, "url"), s.Name, "%q is a cloud, but the first URL is not", u.Redacted())
			r.hintf("define a separate site for the cloud")
			return
		case other.Kind.Queue != s.Kind.Queue:
			r.errorf(append(path, "url"), s.Name, "%q and %q have different schedulers", s.URLs[0].Redacted(), u.Redacted())
			r.hintf("define two sites")
			return
		}
	}
}

// classify returns the one element of [Kinds] that describes a backend's sites.
func classify(k gat.Kind) Kinds {
	switch {
	case k.MakesHosts:
		return ForCloud
	case k.Containers:
		return ForKubernetes
	case k.NoShell:
		return ForGrid
	case k.Queue != "":
		return ForCluster
	case k.Here:
		return ForLocal
	}
	return ForHost
}

// inherit reads the keys of [defaults] that the site accepts and that its own table t lacks.
func (r *sitesReader) inherit(t map[string]any, s *Site) {
	quiet := &sitesReader{file: r.file, lines: r.lines} // errors in [defaults] have been reported once already
	for _, key := range keysIn(r.defaults) {
		_, overridden := t[key.Name]
		if overridden || key.PerSite || key.For&classify(s.Kind) == 0 {
			continue
		}
		key.read(quiet.field([]string{"defaults"}, "", key, r.defaults), s)
	}
}

// rejectMisplaced reports the keys in the site's own table that its kind does not accept.
func (r *sitesReader) rejectMisplaced(path []string, t map[string]any, s *Site) {
	kind := classify(s.Kind)
	for _, key := range keysIn(t) {
		if key.For&kind != 0 {
			continue
		}

		at := append(path, key.Name)
		scheme := s.URLs[0].Scheme
		advice := "remove the key"
		needsHead := key.For&ForCluster != 0 && key.For&ForGrid == 0
		switch {
		case key.For == ForCloud:
			r.misplacedf(at, s.Name, "%q applies only to clouds, such as ec2://eu-west-1", key.Name)
			advice = ""
		case kind == ForCloud:
			r.misplacedf(at, s.Name, "%q does not apply to a cloud", key.Name)
		case key.For&forNoQueue == 0 && !s.hasQueue():
			r.misplacedf(at, s.Name, "%q applies only to sites with a scheduler, such as slurm+%s://", key.Name, scheme)
			advice = "remove the key, or add the scheduler to the URL"
		case needsHead && s.Kind.NoShell:
			r.misplacedf(at, s.Name, "%q needs a head node, but %s: sites have none", key.Name, scheme)
		default:
			r.misplacedf(at, s.Name, "%q applies only to these kinds of site: %v", key.Name, key.For)
		}

		for kinds, text := range key.instead {
			if kinds&kind != 0 {
				advice = text
			}
		}
		r.hintf("%s", advice)
	}
}

// checkCombination runs the checks that involve several keys of a site, and derives the settings that
// depend on several keys.
func (r *sitesReader) checkCombination(path []string, t map[string]any, s *Site) {
	kind := classify(s.Kind)
	switch kind {
	case ForCloud:
		r.cloud(path, s)
	case ForKubernetes:
		s.NoHub = true
	case ForLocal, ForHost, ForCluster:
		r.hub(path, t, s)
		s.addClusterToURLs()
	}

	if s.Pilots > 0 && s.Pilots < len(s.Hosts) {
		r.errorf(append(path, "pilots"), s.Name, "the site has only %d %s for %d hosts", s.Pilots, format.Plural(s.Pilots, "pilot"), len(s.Hosts))
		r.hintf(`remove "pilots" to get one on each host`)
	}
	if s.Cores > 0 && s.Slots > s.Cores {
		r.errorf(append(path, "slots"), s.Name, "the site has %d slots on %d cores, but the limit is one slot per core", s.Slots, s.Cores)
	}
}

// hub checks a site whose key "hub" disables the hub. It rejects the hub's keys in the site's own table, and
// clears those that the site inherits from [defaults].
func (r *sitesReader) hub(path []string, t map[string]any, s *Site) {
	if !s.NoHub {
		return
	}

	_, disabledHere := t["hub"]
	for _, key := range keysIn(t) {
		switch at := append(path, key.Name); {
		case !key.needsHub, s.isLocal(): // a local site accepts no key of a hub in any case
		case disabledHere:
			r.misplacedf(at, s.Name, `%q configures a hub, but hub = %q disables the hub`, key.Name, s.hubValue())
			r.hintf("remove one of the two keys")
		default:
			r.misplacedf(at, s.Name, `%q configures a hub, but hub = %q in [defaults] disables the hub`, key.Name, s.hubValue())
			r.hintf(`add hub = "auto" to this site`)
		}
	}
	s.HubCPU = 0
	s.HubBandwidth = 0
	s.Public = ""

	if s.Kind.ShellByJob {
		s.dropHead() // the job on the head node is needed only for a hub
	}
	if s.UsesPublicHub {
		r.usesPublicHub(path, t, s)
	}
}

// hubValue returns the value of the key "hub" for a site without a hub.
func (s *Site) hubValue() string {
	if s.UsesPublicHub {
		return "public"
	}
	return "none"
}

// usesPublicHub checks a site with hub = "public". At a site without a scheduler, that value acts like
// "none" if it comes from [defaults].
func (r *sitesReader) usesPublicHub(path []string, t map[string]any, s *Site) {
	if !s.hasQueue() {
		if _, here := t["hub"]; here {
			r.misplacedf(append(path, "hub"), s.Name, `hub = "public" applies only to sites with a scheduler`)
			r.hintf(`write hub = "none", or add the scheduler to the URL`)
		}
		s.UsesPublicHub = false
	}
}
