package workload

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SiteValues describes the values of --each and the cells of --table that come from a site, or name files there.
type SiteValues struct {
	// Files has the values that name a file or directory at a site.
	Files map[string]SiteValue
	// Sites are the sorted names of the sites that have these files.
	Sites []string
	// Secret shows the sites' hubs which of their files the tasks may get.
	Secret wire.Secret
	// ListAtSite and TableAtSite are set if the list of --each or the table was read at a site. Their values never
	// name files on this machine.
	ListAtSite, TableAtSite bool
}

// FromSite reports whether the values of a parameter were read at a site.
func (s *SiteValues) FromSite(p *tasks.Param) bool {
	return (p.Column && s.TableAtSite) || (p.Name == "" && s.ListAtSite)
}

// IsOfSite reports whether a value of a parameter was read at a site, or is the path of a file there.
func (s *SiteValues) IsOfSite(p *tasks.Param, value string) bool {
	if s.FromSite(p) {
		return true
	}
	_, ok := parseSiteValue(value)
	return ok
}

// siteOrigins returns the SiteValues that say which values are read at a site.
func (s *Spec) siteOrigins() (v SiteValues) {
	_, v.ListAtSite = s.listAtSite()
	_, v.TableAtSite = sites.ParsePath(s.Table)
	return v
}

// A SiteValue is the file at a site that a value names, as it was when the job was resolved.
type SiteValue struct {
	sitefiles.File
	// Arg is the path at which the task finds the file, relative to the directory in which it starts.
	Arg string
	// Dir is the directory of the pattern, list or table that leads to the file. See [wire.SiteScope].
	Dir string
	// Indexes are the files next to it that programs open with it, such as x.bam.bai for x.bam.
	Indexes []sitefiles.File
	// Contents is the checksum of a directory's listing. It is 0 for a file, or if there are too many files to list.
	Contents uint64 `json:",omitempty"`
}

// MaxListed limits the entries of the tasks' directories that are listed at one site, because that delays the start.
const MaxListed = 50_000

// siteInValue matches the site of a value. It is stricter than [sites.ParsePath], because a value may be any text.
var siteInValue = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_.@-]*$`)

// parseSiteValue reports whether a value has the form SITE:/PATH, and splits it. It also accepts SITE:~/PATH, so that
// this mistake is reported. Any other value with a colon may be text, such as chr1:100-200.
func parseSiteValue(value string) (sites.Path, bool) {
	p, ok := sites.ParsePath(value)
	if site, rest, _ := strings.Cut(value, ":"); strings.HasPrefix(rest, "~/") {
		p = sites.Path{Site: site, Path: rest}
		ok = true
	}
	return p, ok && siteInValue.MatchString(p.Site)
}

// listAtSite returns the path of the list of --each, if that is at a site.
func (s *Spec) listAtSite() (list sites.Path, ok bool) {
	for _, text := range s.Each {
		if name, isList := strings.CutPrefix(text, "@"); isList && !ok {
			list, ok = sites.ParsePath(name)
		}
	}
	return list, ok
}

// A siteCandidate is a value that may name a file at a site.
type siteCandidate struct {
	value    string
	typed    sites.Path // with the site as the user wrote it
	arg, dir string     // see [SiteValue]
	required bool       // the value has the form SITE:/PATH, so it is not text
}

// findSiteVersions sets [Job].SiteVersions.
func (r *resolver) findSiteVersions() error {
	j := r.job
	if j.Sweep == nil || len(j.SiteFiles) == 0 {
		return nil
	}

	j.SiteVersions = make(map[string]map[string]string)
	for _, f := range j.SiteFiles {
		versions, err := r.target.Data.Files.Versions(f, MaxListed)
		if err != nil {
			return fmt.Errorf("--input %v: %w", f.Path, err)
		}
		if versions != nil {
			j.SiteVersions[f.String()] = versions
		}
	}
	return nil
}

// findSiteValues examines the files at sites that the values of the sweep name.
func (r *resolver) findSiteValues() error {
	j := r.job
	if j.Sweep == nil {
		return nil
	}
	candidates, err := r.siteCandidates()
	if err != nil || len(candidates) == 0 {
		return err
	}

	bySite := make(map[string][]siteCandidate)
	var unknown []string
	example := ""
	for _, c := range candidates {
		at, err := r.target.Data.Locate(c.typed)
		if err != nil && len(unknown) < sites.MaxSites && !slices.Contains(unknown, c.typed.Site) {
			unknown = append(unknown, c.typed.Site)
			example = cmp.Or(example, c.value)
		}
		bySite[at.Site] = append(bySite[at.Site], c)
	}
	if unknown != nil {
		return &DataSiteError{Sites: unknown, Value: example}
	}

	values := &j.SiteValues
	values.Files = make(map[string]SiteValue)
	for _, site := range slices.Sorted(maps.Keys(bySite)) {
		before := len(values.Files)
		if err := values.examine(r.target.Data.Files, site, bySite[site]); err != nil {
			return err
		}
		if len(values.Files) > before {
			values.Sites = append(values.Sites, site)
		}
	}
	rand.Read(values.Secret[:])
	return nil
}

// checkSiteText refuses a value from a site that names no file there, but could name a private file of a worker at
// another site.
func (r *resolver) checkSiteText() error {
	j := r.job
	if j.Sweep == nil || j.Lines != nil { // a list of commands can read any file anyway
		return nil
	}

	for _, p := range r.usedFileParams() {
		origin, flag := r.spec.originOf(&p)
		isOther := func(s software.Site) bool {
			return s.Name != r.target.Data.Names[origin.Site] && s.Name != wire.AllGuests && j.AllowsSite(s.Name)
		}
		if !j.SiteValues.FromSite(&p) {
			continue
		}

		for _, value := range p.Values {
			_, isFile := j.SiteValues.Files[value]
			switch {
			case isFile || !outwardPath.MatchString(value): // the value is an input, or cannot lead out of the worker's directory
			case slices.ContainsFunc(r.target.PackageSites, isOther):
				return hint.Errorf(fmt.Errorf("%s: %q in %s names no input at that site, and could name a file at another", flag, value, origin),
					"correct the value, or run only at site %s", origin.Site)
			case r.target.MoreSites: // the value must not reach a site that is added later
				j.Sites = []string{r.target.Data.Names[origin.Site]}
			}
		}
	}
	return nil
}

// outwardPath matches a path that is absolute or has the element "..", on any system. Many programs expand "~/" too.
var outwardPath = lazyregexp.New(`^(~?/|\\\\|[A-Za-z]:\\)|(^|[/\\])\.\.($|[/\\])`)

// originOf returns the flag of a parameter that can name files, and its list or table if that is at a site.
func (s *Spec) originOf(p *tasks.Param) (origin sites.Path, flag string) {
	if p.Column {
		origin, _ = sites.ParsePath(s.Table)
		return origin, "--table"
	}
	origin, _ = s.listAtSite()
	return origin, "--each"
}

// typedSiteDirs returns the directories at sites in which the patterns, the list and the table start.
func (s *Spec) typedSiteDirs() map[sites.Path]bool {
	dirs := make(map[sites.Path]bool)
	for _, text := range append([]string{"@" + s.Table}, s.Each...) {
		name, isFile := strings.CutPrefix(text, "@")
		p, ok := sites.ParsePath(name)
		if !ok {
			continue
		}

		dir := path.Dir(p.Path)
		if !isFile {
			dir, _ = doublestar.SplitPattern(path.Clean(p.Path))
		}
		dirs[sites.Path{Site: p.Site, Path: dir}] = true
	}
	return dirs
}

// typedDirOf returns the innermost of the typed directories that contains a file, or else the file's own directory.
// The root directory does not count, because it would confine nothing.
func typedDirOf(file sites.Path, typed map[sites.Path]bool) string {
	for dir := path.Dir(file.Path); dir != "/"; dir = path.Dir(dir) {
		if typed[sites.Path{Site: file.Site, Path: dir}] {
			return dir
		}
	}
	return path.Dir(file.Path)
}

// usedFileParams returns the parameters whose values may name files, and that the command uses. The user may never have
// looked at another column of a table, so its cells are only text to the sites.
func (r *resolver) usedFileParams() (params []tasks.Param) {
	sweep := r.job.Sweep
	if sweep == nil {
		return nil
	}

	command := sweep.Command(slices.Concat(r.spec.Command, r.spec.JVM))
	for i, p := range sweep.Params {
		if p.NamesFiles() && command.Uses(i) {
			params = append(params, p)
		}
	}
	return params
}

// siteCandidates returns the distinct values that may name files at sites.
func (r *resolver) siteCandidates() (list []siteCandidate, err error) {
	j := r.job
	typedDirs := r.spec.typedSiteDirs()
	seen := make(map[string]bool)
	for _, p := range r.usedFileParams() {
		origin, flag := r.spec.originOf(&p)
		for i, value := range p.Values {
			c, ok := candidateOf(value, origin)
			if !ok || seen[value] {
				continue
			}
			seen[value] = true
			if err := r.checkCandidate(c, origin, p.Column || origin.Site != "" || r.hasListInProject(&p)); err != nil {
				return nil, fmt.Errorf("%s: %q: %w", flag, value, err)
			}
			isNew := r.spec.Earlier == nil || i >= len(p.Values)-j.Added
			c.required = c.required && isNew // a finished task no longer needs its file
			c.dir = typedDirOf(c.typed, typedDirs)
			list = append(list, c)
		}
	}
	return list, nil
}

// candidateOf returns the file that a value may name. Origin is the list or table that has the value, or zero if that is
// not at a site. A relative path there starts at its directory, and stays the same in the task's command.
func candidateOf(value string, origin sites.Path) (c siteCandidate, ok bool) {
	c.value = value
	c.typed, c.required = parseSiteValue(value)
	switch {
	case c.required:
		c.typed.Path = path.Clean(c.typed.Path)
		return c, true
	case origin.Site == "" || value == "":
		return c, false
	case path.IsAbs(value):
		c.typed = sites.Path{Site: origin.Site, Path: path.Clean(value)}
	default:
		c.typed = sites.Path{Site: origin.Site, Path: path.Join(path.Dir(origin.Path), value)}
		if wire.ValidPath(path.Clean(value)) {
			c.arg = value
		}
	}

	// Text such as "." or ".." does not name an input.
	holdsOrigin := strings.HasPrefix(origin.Path, c.typed.Path+"/")
	return c, wire.ValidSitePath(c.typed.Path) && !holdsOrigin
}

// checkCandidate refuses a file that a list or table must not choose. In a sandbox, an untrusted one has fewer choices.
func (r *resolver) checkCandidate(c siteCandidate, origin sites.Path, isUntrusted bool) error {
	isBeside := origin.Site != "" && strings.HasPrefix(c.typed.Path, strings.TrimSuffix(path.Dir(origin.Path), "/")+"/")
	switch {
	case !wire.ValidSitePath(c.typed.Path):
		return cmp.Or(checkSiteForm(c.value), errors.New("the path cannot be an input"))
	case origin.Site != "" && c.typed.Site != origin.Site:
		return hint.Errorf(fmt.Errorf("%s can name only the files of its own site", origin), "copy it to this machine")
	case r.job.Untrusted && isUntrusted && !isBeside:
		return hint.Errorf(errors.New("in a sandbox, a table or a list can name a file at a site only in its own directory at that site"),
			"use --input %s:/DIR, and write the paths in that directory", c.typed.Site)
	}
	return nil
}

// examine adds those of the candidates that name files at a site.
func (s *SiteValues) examine(client sitefiles.Client, site string, candidates []siteCandidate) error {
	var paths []string
	for _, c := range candidates {
		paths = append(paths, c.typed.Path)
	}
	files, err := client.Stat(site, paths)
	if err != nil {
		return err
	}
	indexes, err := findIndexes(client, site, files)
	if err != nil {
		return err
	}

	dirs := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return !files[name].IsDir })
	contents, err := client.Contents(site, dirs, MaxListed)
	if err != nil {
		return err
	}

	for _, c := range candidates {
		f, exists := files[c.typed.Path]
		if !exists && c.required {
			return fmt.Errorf("a task's input %s: %w", c.value, fs.ErrNotExist)
		}
		if !exists {
			continue
		}
		if c.arg == "" {
			c.arg = site + c.typed.Path
		}
		s.Files[c.value] = SiteValue{File: f, Arg: c.arg, Dir: c.dir, Indexes: indexes[c.typed.Path], Contents: contents[c.typed.Path]}
	}
	return nil
}

// findIndexes returns the index files of the regular files among files, by the paths of those.
func findIndexes(client sitefiles.Client, site string, files map[string]sitefiles.File) (map[string][]sitefiles.File, error) {
	dirs := make(map[string]bool)
	for name, f := range files {
		if !f.IsDir {
			dirs[path.Dir(name)] = true
		}
	}
	siblings, err := client.Entries(site, slices.Sorted(maps.Keys(dirs)))
	if err != nil {
		return nil, err
	}

	owners := make(map[string][]string) // by index file
	siblings = slices.DeleteFunc(siblings, func(name string) bool { return !project.IsIndex(name) })
	for name, f := range files {
		stem := strings.TrimSuffix(name, path.Ext(name))
		first, _ := slices.BinarySearch(siblings, stem+".")
		for _, other := range siblings[first:] {
			if f.IsDir || !strings.HasPrefix(other, stem+".") {
				break
			}
			if other != name && (strings.HasPrefix(other, name+".") || other == stem+path.Ext(other)) {
				owners[other] = append(owners[other], name)
			}
		}
	}

	found, err := client.Stat(site, slices.Collect(maps.Keys(owners)))
	indexes := make(map[string][]sitefiles.File)
	for _, index := range slices.Sorted(maps.Keys(found)) {
		for _, name := range owners[index] {
			indexes[name] = append(indexes[name], found[index])
		}
	}
	return indexes, err
}
