package sites

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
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
//	url = "ssh://me@head.example.org"   # or a list, tried in order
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

// readFile returns the text of a sites file, or a [*FileError].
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

	data, err := textfile.Read(f, MaxSitesFile)
	if err != nil {
		return nil, fileError(cmp.Or(errors.Unwrap(err), err).Error())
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
	data = textfile.Decode(data)
	tree, err := parseTOML(name, data)
	if err != nil {
		return nil, err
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

	defaults map[string]any // the table [defaults]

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

// maxKeyParts is the number of parts of a dotted key whose lines are recorded. No valid key has as many, and the memory
// for a key grows with the square of that number.
const maxKeyParts = 16

// noteKey records the line of each part of a dotted key in the table with path at. It returns the key's
// full path.
func noteKey(p *unstable.Parser, lines map[string]int, at []string, e *unstable.Node) []string {
	path := slices.Clone(at)
	for it := e.Key(); it.Next() && len(path) < maxKeyParts; {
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
	return setFlag(key + "=" + value)
}

// suggest returns a hint for an unknown name: the most similar known name, or else all of them. The
// plural argument describes the names, such as "keys".
func suggest(name, plural string, known []string) string {
	if near := nearestName(name, known); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return fmt.Sprintf("use one of the %s %s", plural, strings.Join(known, ", "))
}

// nearestName returns the known name that is most similar to name, or else that is its first word, as public is of
// public_hub. It returns "" if there is none.
func nearestName(name string, known []string) string {
	near := format.Nearest(name, known)
	if first, _, _ := strings.Cut(name, "_"); near == "" && slices.Contains(known, first) {
		return first
	}
	return near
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
			r.defaults = t
		} else {
			r.errorf([]string{"defaults"}, "", `"defaults" must be a table`)
			r.hintf("write [defaults]")
		}
	}

	for _, key := range keysIn(r.defaults) {
		if key.needsHub && defaults.NoHub {
			r.errorf([]string{"defaults", key.Name}, "", `%q configures a hub, but hub = %q disables the hub`, key.Name, defaults.hubValue())
			r.hintf("remove one of the two keys")
		}
	}

	var sites []*Site
	tables, ok := tree["site"].(map[string]any)
	switch {
	case tree["site"] != nil && !ok:
		r.errorf([]string{"site"}, "", `"site" must be a table of sites`)
		r.hintf("write [site.NAME]")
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
		base := Site{Name: name, File: r.file, Line: r.lines[keyPath(path...)], Keys: defaults.Keys}
		base.definition = &definition{reader: *r, base: base, table: t}
		sites = append(sites, r.site(base, t))
	}

	if len(r.errs) > 0 {
		return nil, r.err()
	}
	slices.SortStableFunc(sites, func(a, b *Site) int { return cmp.Compare(a.Line, b.Line) })
	return &File{List: sites, Dialects: dialects}, nil
}
