package sites

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A FileError is one error in a sites file.
type FileError struct {
	File string
	Line int    // starts at 1; 0 if the error is about the whole file
	Col  int    // starts at 1; 0 if unknown
	Site string // name of the affected site; may be empty
	Text string // description of the error, followed by any hints
}

func (e *FileError) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
		if e.Col > 0 {
			fmt.Fprintf(&b, ":%d", e.Col)
		}
	}
	b.WriteString(": ")
	if e.Site != "" {
		fmt.Fprintf(&b, "site %q: ", e.Site)
	}
	b.WriteString(e.Text)
	return b.String()
}

// Read reads a sites file:
//
//	[defaults]                          # for all sites
//	lease = "2d"                        # how long workers run without the launcher
//
//	[site.das]
//	url = "ssh://me@head.example.org"   # or urls = [...], tried in order
//	hosts = ["node[01-16]"]             # reached through head, one pilot on each
//
//	[site.cluster]
//	url = "slurm+ssh://me@cluster.example.org"
//	queue = "short"                     # see [Keys] for all keys
//
//	[dialect.lsf]                       # a custom queueing system (see [gat.CustomDialect])
//	submit = "bsub < {script}"
//
// Only the URLs are required. A key that does not apply to its site is an error, so that no setting is
// silently ignored. A key in [defaults] applies only to the sites for which it is valid. Read reports all
// errors in the file, in line order, as joined [FileError] values.
func Read(path string, rules Rules) (*File, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(path, data, rules)
}

// readFile returns the content of a sites file, or a [*FileError].
func readFile(path string) ([]byte, error) {
	fileError := func(text string) error { return &FileError{File: path, Text: text} }
	f, err := os.Open(path)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil, fileError("no such sites file")
		}
		return nil, fileError(cmp.Or(errors.Unwrap(err), err).Error())
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return nil, fileError(hint.Add("is a directory, not a sites file", "name a file, such as "+filepath.Join(path, "sites.toml")))
	}
	data, err := io.ReadAll(io.LimitReader(f, MaxSitesFile+1))
	if err != nil {
		return nil, fileError(cmp.Or(errors.Unwrap(err), err).Error())
	}
	if len(data) > MaxSitesFile {
		return nil, fileError(fmt.Sprintf("is larger than %d bytes", MaxSitesFile))
	}
	return data, nil
}

// Rules are additional checks for a sites file, which depend on the available backends. A nil function
// accepts everything.
type Rules struct {
	// Dialect validates a custom scheduler that the file defines. A [*gat.DialectError] is reported at the
	// line of its key. Dialect is called before the URL function.
	Dialect func(gat.CustomDialect) error

	// URL validates a URL, including its scheme.
	URL func(*url.URL) error

	// Kind returns the kind of site for a URL that the URL function has accepted. If Kind is nil, every
	// site is a plain remote host.
	Kind func(*url.URL) gat.Kind

	// Site validates a site as a whole, after each of its keys has been accepted.
	Site func(*Site) error

	// Serves and IsHost are required by [Choose] and unused otherwise.

	// Serves reports whether a backend for a URL scheme is known without the sites file.
	Serves func(scheme string) bool
	// IsHost reports whether the user's ssh configuration has a host of that name.
	IsHost func(name string) bool
}

// Parse is like [Read], but takes the content of the file. The name is used in errors.
func Parse(name string, data []byte, rules Rules) (*File, error) {
	data = format.UTF8(data)
	var tree map[string]any
	if err := toml.Unmarshal(data, &tree); err != nil {
		e := &FileError{File: name, Text: tomlProblem(err)}
		if d, ok := errors.AsType[*toml.DecodeError](err); ok {
			e.Line, e.Col = d.Position()
		}
		return nil, e
	}
	r := &sitesReader{file: name, lines: linesOf(data), rules: rules}
	return r.read(tree)
}

// A sitesReader converts the TOML tree of a file into sites, and collects the errors.
type sitesReader struct {
	file  string
	lines map[string]int // line of each key, by its path
	rules Rules
	errs  []*FileError

	settings  map[string]*setting // the keys of the current site whose values come from --set
	misplaced []string            // the keys in errs that do not apply to their site
}

// keyPath joins the parts of a dotted key to a key of sitesReader.lines.
func keyPath(parts ...string) string { return strings.Join(parts, "\x00") }

// linesOf finds the line on which each table, key and array item begins.
func linesOf(data []byte) map[string]int {
	lines := make(map[string]int)
	var p unstable.Parser
	p.Reset(data)
	var table []string
	for p.NextExpression() {
		e := p.Expression()
		switch e.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = noteKey(&p, lines, nil, e)
		case unstable.KeyValue:
			noteValue(&p, lines, table, e)
		}
	}
	return lines
}

// noteKey records the line of each part of a dotted key in the table with path at. It returns the key's
// full path.
func noteKey(p *unstable.Parser, lines map[string]int, at []string, e *unstable.Node) []string {
	path := slices.Clone(at)
	for it := e.Key(); it.Next(); {
		n := it.Node()
		path = append(path, string(n.Data))
		if k := keyPath(path...); lines[k] == 0 {
			lines[k] = p.Shape(n.Raw).Start.Line
		}
	}
	return path
}

func noteValue(p *unstable.Parser, lines map[string]int, at []string, e *unstable.Node) {
	path := noteKey(p, lines, at, e)
	v := e.Value()
	switch v.Kind {
	case unstable.InlineTable:
		for it := v.Children(); it.Next(); {
			noteValue(p, lines, path, it.Node())
		}
	case unstable.Array:
		i := 0
		for it := v.Children(); it.Next(); i++ {
			if n := it.Node(); n.Raw.Length > 0 {
				lines[keyPath(append(slices.Clone(path), fmt.Sprint(i))...)] = p.Shape(n.Raw).Start.Line
			}
		}
	}
}

// settingAt returns the setting that gave a value to the key at path, or nil.
func (r *sitesReader) settingAt(path []string) *setting {
	if len(path) < 3 { // the path of a site's key has three parts: "site", the site's name, and the key
		return nil
	}
	return r.settings[path[2]]
}

// lineOf returns the line of the key at path, or else of the nearest table that contains it. It returns 0
// for a key whose value comes from --set.
func (r *sitesReader) lineOf(path []string) (line int) {
	if r.settingAt(path) != nil {
		return 0
	}
	for n := len(path); n > 0 && line == 0; n-- {
		line = r.lines[keyPath(path[:n]...)]
	}
	return line
}

func (r *sitesReader) errorf(path []string, site, format string, args ...any) {
	source := cmp.Or(r.file, "--site")
	if s := r.settingAt(path); s != nil {
		source = s.String()
	}
	r.errs = append(r.errs, &FileError{File: source, Line: r.lineOf(path), Site: site, Text: fmt.Sprintf(format, args...)})
}

// hintf adds a hint to the latest error.
func (r *sitesReader) hintf(format string, args ...any) {
	last := r.errs[len(r.errs)-1]
	last.Text = hint.Add(last.Text, fmt.Sprintf(format, args...))
}

// assignment returns the text that gives a key a value, for the hint of an error at path. The text is a flag
// if the value at path is from --set, and otherwise a line of the sites file.
func (r *sitesReader) assignment(path []string, key, value string) string {
	s := r.settingAt(path)
	switch {
	case s == nil:
		return key + " = " + tomlString(value)
	case s.site != "":
		return SetFlag(s.site, key, value)
	}
	return (&setting{text: key + "=" + value}).String()
}

// suggest returns a hint for an unknown name: the most similar known name, or else all of them. The
// plural argument describes the names, such as "keys".
func suggest(name, plural string, known []string) string {
	if near := format.Nearest(name, known); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return fmt.Sprintf("use one of the %s %s", plural, strings.Join(known, ", "))
}

// misplacedf is like errorf, for a key that does not apply to its site.
func (r *sitesReader) misplacedf(path []string, site, format string, args ...any) {
	r.misplaced = append(r.misplaced, path[len(path)-1])
	r.errorf(path, site, format, args...)
}

// err returns all errors in line order, or nil.
func (r *sitesReader) err() error {
	slices.SortStableFunc(r.errs, func(a, b *FileError) int { return cmp.Compare(a.Line, b.Line) })
	errs := make([]error, len(r.errs))
	for i, e := range r.errs {
		errs[i] = e
	}
	return errors.Join(errs...)
}

func (r *sitesReader) read(tree map[string]any) (*File, error) {
	top := []string{"site", "defaults", "dialect"}
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		if !slices.Contains(top, key) {
			r.errorf([]string{key}, "", "unknown key %q", key)
			if near := format.Nearest(key, top); near != "" {
				r.hintf("did you mean %q?", near)
			} else {
				r.hintf("put each key under [defaults], [site.NAME] or [dialect.NAME]")
			}
		}
	}
	dialects := r.dialects(tree["dialect"])

	var defaults Site
	if v, ok := tree["defaults"]; ok {
		if t, ok := v.(map[string]any); ok {
			r.table([]string{"defaults"}, "", t, &defaults, true)
		} else {
			r.errorf([]string{"defaults"}, "", `"defaults" must be a table`)
			r.hintf("write [defaults]")
		}
	}

	for _, key := range hubKeys {
		if d, _ := tree["defaults"].(map[string]any); d != nil && d[key] != nil && defaults.NoHub {
			r.errorf([]string{"defaults", key}, "", `%q configures a hub, but hub = %q disables the hub`, key, defaults.hubValue())
			r.hintf("remove one of the two keys")
		}
	}
	var sites []*Site
	tables, ok := tree["site"].(map[string]any)
	switch {
	case tree["site"] != nil && !ok:
		r.errorf([]string{"site"}, "", `"site" must be a table of sites`)
		r.hintf("write [site.NAME]")
	case len(tables) == 0:
		r.errorf(nil, "", "the file defines no site")
		r.hintf(`run zorilla sites add HOST, or write [site.NAME] with url = "ssh://me@head.example.org" below it`)
	case len(tables) > MaxSites:
		r.errorf([]string{"site"}, "", "the file has %d sites, but the limit is %d", len(tables), MaxSites)
	}
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		path := []string{"site", name}
		if !validSiteName(name) {
			r.errorf(path, "", "invalid site name %q: a name has at most %d lower-case letters, digits and inner hyphens", name, maxSiteName)
			if _, isTable := tables[name].(map[string]any); !isTable {
				r.hintf("write [site.NAME] above the keys of a site")
			}
			continue
		}
		if wire.IsGuest(name) {
			r.errorf(path, "", "the site name %q is reserved for guests", name)
			r.hintf("use the name %s", siteName(name))
			continue
		}
		t, ok := tables[name].(map[string]any)
		if !ok {
			r.errorf(path, "", "%q is not a table", name)
			r.hintf("write [site.NAME] above the keys of a site")
			continue
		}
		base := defaults
		base.Name, base.File, base.Line = name, r.file, r.lines[keyPath(path...)]
		base.definition = &definition{reader: *r, base: base, table: t}
		sites = append(sites, r.site(base, t))
	}
	if len(r.errs) > 0 {
		return nil, r.err()
	}
	slices.SortStableFunc(sites, func(a, b *Site) int { return cmp.Compare(a.Line, b.Line) })
	return &File{List: sites, Dialects: dialects}, nil
}

// site reads the table of one site. The argument s has the site's name and the values of [defaults].
// Every site is built here, whether it comes from a file, from --site or from an [Entry].
func (r *sitesReader) site(s Site, t map[string]any) *Site {
	path := []string{"site", s.Name}
	s.Setup, s.Native = slices.Clone(s.Setup), slices.Clone(s.Native)
	before := len(r.errs)
	r.table(path, s.Name, t, &s, false)
	r.checkCombination(path, t, &s)
	if r.rules.Site != nil && len(r.errs) == before {
		if err := r.rules.Site(&s); err != nil {
			r.errorf(path, s.Name, "%v", err)
		}
	}
	return &s
}

// checkCombination runs the checks that involve several keys of a site.
func (r *sitesReader) checkCombination(path []string, t map[string]any, s *Site) {
	_, one := t["url"]
	_, many := t["urls"]
	switch {
	case one && many:
		r.errorf(append(path, "urls"), s.Name, `both "url" and "urls" are set`)
		r.hintf("remove one of the two keys")
	case !one && !many:
		r.errorf(path, s.Name, `the key "url" is missing`)
		r.hintf(`add, for example, url = "ssh://me@head.example.org"`)
	}
	if len(s.URLs) == 0 {
		return
	}
	if r.rules.Kind != nil {
		s.Kind = r.rules.Kind(s.URLs[0])
	}
	for _, u := range s.URLs[1:] {
		other := Site{Kind: s.Kind}
		if r.rules.Kind != nil {
			other.Kind = r.rules.Kind(u)
		}
		if other.isLocal() != s.isLocal() {
			r.errorf(append(path, "urls"), s.Name, "%q is this machine, but the other URLs are remote", "local:")
			r.hintf("define two sites")
			break
		}
		if other.Kind.MakesHosts && !s.Kind.MakesHosts {
			r.errorf(append(path, "urls"), s.Name, "%q is a cloud, but the first URL is not", u.Redacted())
			r.hintf("define a separate site for the cloud")
			break
		}
		if other.Kind.Queue != s.Kind.Queue {
			r.errorf(append(path, "urls"), s.Name, "%q and %q have different schedulers", s.URLs[0].Redacted(), u.Redacted())
			r.hintf("define two sites")
			break
		}
	}
	if s.Kind.NoShell {
		r.noShell(path, t, s)
	}
	r.containers(path, t, s)
	r.cloud(path, t, s)
	r.hub(path, t, s)
	if s.Kind.ShellByJob && s.NoHub {
		s.dropHead() // the job on the head node is needed only for a hub
	}
	if s.UsesPublicHub {
		r.usesPublicHub(path, t, s)
	}
	if s.hasQueue() {
		r.batch(path, s)
	} else {
		r.notBatch(path, t, s)
	}
	if _, here := t["use"]; here && (s.isLocal() || s.hasQueue()) {
		r.misplacedf(append(path, "use"), s.Name, `"use" applies only to remote hosts without a scheduler`)
		r.hintf("remove the key")
	}
	if _, here := t["cache"]; here && (s.isLocal() || s.hasQueue()) && !s.KeepsFiles() {
		r.misplacedf(append(path, "cache"), s.Name, `"cache" applies only to remote hosts, and to clusters where "scratch" and "shared" are the same directory`)
		r.hintf("remove the key, or set those two keys")
	}
	if s.isLocal() && len(s.Hosts) > 0 {
		r.misplacedf(append(path, "hosts"), s.Name, `"hosts" does not apply to a "local:" site`)
		r.hintf("define a separate site for each host")
	}
	if len(s.Hosts) > 0 && s.Pilots > 0 && s.Pilots < len(s.Hosts) {
		r.errorf(append(path, "pilots"), s.Name, "the site has only %d %s for %d hosts", s.Pilots, format.Plural(s.Pilots, "pilot"), len(s.Hosts))
		r.hintf(`remove "pilots" to get one on each host`)
	}
	if s.Slots > 0 && s.Cores > 0 && s.Slots > s.Cores {
		r.errorf(append(path, "slots"), s.Name, "the site has %d slots on %d cores, but the limit is one slot per core", s.Slots, s.Cores)
	}
}

// hub rejects hub keys in the table of a site that has no hub. It clears the hub settings that such a site
// inherits from [defaults].
func (r *sitesReader) hub(path []string, t map[string]any, s *Site) {
	if !s.NoHub && !s.isLocal() {
		return
	}
	for _, key := range hubKeys {
		_, here := t[key]
		_, none := t["hub"]
		switch at := append(path, key); {
		case !here:
		case s.isLocal():
			r.misplacedf(at, s.Name, `%q configures a hub, but a "local:" site has no hub`, key)
		case none:
			r.misplacedf(at, s.Name, `%q configures a hub, but hub = %q disables the hub`, key, s.hubValue())
			r.hintf("remove one of the two keys")
		default:
			r.misplacedf(at, s.Name, `%q configures a hub, but hub = %q in [defaults] disables the hub`, key, s.hubValue())
			r.hintf(`add hub = "auto" to this site`)
		}
	}
	s.HubCPU, s.HubBandwidth, s.Public = 0, 0, ""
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
		return
	}
	if _, here := t["keep"]; here && (s.Shared == "" || s.Shared == "none") {
		r.misplacedf(append(path, "keep"), s.Name, `with hub = "public", "keep" applies only to the directory that "shared" names`)
		r.hintf("remove the key")
	}
}

// noShell rejects the keys that need a head node, for a site that has none. It clears the values of these
// keys that the site inherits from [defaults].
func (r *sitesReader) noShell(path []string, t map[string]any, s *Site) {
	for _, key := range append([]string{"hub", "keep", "shared"}, hubKeys...) {
		if _, ok := t[key]; ok {
			r.misplacedf(append(path, key), s.Name, "%q needs a head node, but %s: sites have none", key, s.URLs[0].Scheme)
			r.hintf("remove the key")
		}
	}
	s.dropHead()
}

// containers checks a site whose pilots run in containers, and rejects the key "image" at sites that
// have no image. Values from [defaults] that do not apply are cleared.
func (r *sitesReader) containers(path []string, t map[string]any, s *Site) {
	if !s.Kind.Containers {
		if _, ok := t["image"]; ok && !s.Kind.MakesHosts {
			r.misplacedf(append(path, "image"), s.Name, `"image" applies only to clouds and to Kubernetes`)
			r.hintf("to run a job in a container, use --image")
		}
		s.Image = ""
		return
	}
	for _, key := range []string{"account", "exclusive", "native", "shape"} {
		if _, ok := t[key]; ok {
			r.misplacedf(append(path, key), s.Name, "%q does not apply to Kubernetes", key)
			r.hintf("remove the key")
		}
	}
	s.Account, s.Exclusive, s.Native, s.Shape = "", false, nil, gat.Array
	s.NoHub = true
}

// batch checks a site that has a queueing system.
func (r *sitesReader) batch(path []string, s *Site) {
	if len(s.Hosts) > 0 {
		r.misplacedf(append(path, "hosts"), s.Name, `"hosts" does not apply to a site with a scheduler, which chooses the nodes`)
		r.hintf(`write pilots = %d, and select the kind of node with "constraint"`, len(s.Hosts))
	}
}

// notBatch checks a site without a queueing system. It rejects the queueKeys in the site's own table, and
// clears those that the site inherits from [defaults].
func (r *sitesReader) notBatch(path []string, t map[string]any, s *Site) {
	for _, key := range slices.Sorted(maps.Keys(queueKeys)) {
		if _, ok := t[key]; ok {
			r.misplacedf(append(path, key), s.Name, "%q applies only to sites with a scheduler, such as slurm+%s://", key, s.URLs[0].Scheme)
			r.hintf("%s", cmp.Or(queueKeys[key], "remove the key, or add the scheduler to the URL"))
		}
	}
	s.Queue, s.Account, s.Constraint, s.Shape, s.Shared = "", "", "", gat.Array, ""
	s.Exclusive, s.Native, s.QueueTimeout, s.MaxCoreHours = false, nil, 0, 0
}

// tomlProblem describes an error of the TOML library, which has no type for a duplicate key.
func tomlProblem(err error) string {
	text := strings.TrimPrefix(err.Error(), "toml: ")
	if strings.Contains(text, "already exists") || strings.Contains(text, "already defined") {
		return hint.Add(text, "give each site a unique name, and set each key only once")
	}
	return "invalid TOML: " + text
}
