package workload

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// DataSites returns the sites that the flags name in paths of the form SITE:/PATH, as the user wrote them. The job
// uses these sites, and others only if the user selects those. The site of an image does not count.
func (s *Spec) DataSites() (typed []string) {
	for _, in := range s.Inputs {
		if in.Site != "" {
			typed = append(typed, in.Site)
		}
	}
	for _, text := range append([]string{s.Table, s.Out}, s.Each...) {
		if p, ok := sites.ParsePath(strings.TrimPrefix(text, "@")); ok {
			typed = append(typed, p.Site)
		}
	}
	slices.Sort(typed)
	return slices.Compact(typed)
}

// Data gives [Resolve] access to the files at sites.
type Data struct {
	// Names maps the sites of paths, as the user wrote them, to their names in the session.
	Names map[string]string
	// Unnamed lists those of the names that only a path has selected.
	Unnamed []string
	// Files examines the files. If it is nil, every path at a site is an error.
	Files sitefiles.Client
	// Lists, if not nil, caches the lists and tables that have been read, by name. A second call of Resolve needs it
	// because a pipe cannot be read again.
	Lists map[string][]byte
}

// A DataSiteError is the error of [Resolve] for paths whose sites are not in [Data].Names. The caller may select these
// sites and call Resolve again.
type DataSiteError struct {
	Sites []string // as the user wrote them
	Value string   // the value of a sweep that names the first site, or ""
}

func (e *DataSiteError) Error() string {
	return hint.Add(fmt.Sprintf("the run has no site %s", strings.Join(e.Sites, ", ")), "add --new to run outside the session")
}

// Locate returns a path that the user wrote, with the name that its site has in the session. The error is a
// [*DataSiteError].
func (d Data) Locate(p sites.Path) (sites.Path, error) {
	name, ok := d.Names[p.Site]
	if !ok || d.Files == nil {
		return p, &DataSiteError{Sites: []string{p.Site}}
	}
	return sites.Path{Site: name, Path: p.Path}, nil
}

// checkInput checks that an input at a site exists, and gives it the name that the site has in the session.
func (d Data) checkInput(in *Input) (sitefiles.File, error) {
	if err := checkSiteForm(in.String()); err != nil {
		return sitefiles.File{}, err
	}
	p, err := d.Locate(sites.Path{Site: in.Site, Path: in.Src})
	if err != nil {
		return sitefiles.File{}, err
	}
	in.Site = p.Site
	return d.Files.Check(p)
}

// checkTypedSiteLinks refuses a sandbox's input, list or table at a site if it is a link that leaves its directory.
// Pilots and hubs check the tasks' own files, but they never see a list or table.
func (r *resolver) checkTypedSiteLinks() error {
	if !r.job.Untrusted {
		return nil
	}

	list, _ := r.spec.listAtSite()
	table, _ := sites.ParsePath(r.spec.Table)
	var paths []sites.Path
	for _, typed := range []sites.Path{list, table} {
		if p, err := r.target.Data.Locate(typed); err == nil {
			paths = append(paths, p)
		}
	}
	for _, f := range r.job.SiteFiles {
		if f.Site != "" { // a plan does not examine inputs
			paths = append(paths, f.Path)
		}
	}

	for _, p := range paths {
		if err := r.target.Data.Files.CheckLink(p); err != nil {
			return hint.Errorf(fmt.Errorf("a sandbox cannot get %s: %w", p, err), "if the job may read the link's target, write the target's own path")
		}
	}
	return nil
}

// read returns the content of the file SITE:/PATH.
func (d Data) read(name string) ([]byte, error) {
	typed, _ := sites.ParsePath(name)
	at, err := d.Locate(typed)
	if err != nil {
		return nil, err
	}
	data, err := d.Files.Read(at, tasks.MaxFileLines+1)
	if err == nil { // a file that was cut off has too many lines
		data, err = tasks.ReadFile(bytes.NewReader(data))
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}

// glob returns the files that match a pattern, in the form SITE:/PATH.
func (d Data) glob(pattern sites.Path) ([]string, error) {
	at, err := d.Locate(pattern)
	if err != nil {
		return nil, err
	}
	found, err := d.Files.Glob(at)
	if err == nil && strings.Contains(at.Path, "**") {
		found, err = d.withoutRecords(at, found)
	}
	for i, name := range found {
		found[i] = sites.Path{Site: pattern.Site, Path: name}.String()
	}
	return found, err
}

// withoutRecords removes the records of output directories from the matches of a pattern, unless the pattern names them.
// It is the counterpart of [valueReader.isStray].
func (d Data) withoutRecords(pattern sites.Path, found []string) ([]string, error) {
	named := strings.Split(pattern.Path, "/")
	owners := make(map[string]string) // by match, the directory whose record it may be
	var probes []string
	for _, match := range found {
		for p := match; p != path.Dir(p); p = path.Dir(p) {
			if name := path.Base(p); (name == record.RecordsDir || name == tasks.TableName) && !slices.Contains(named, name) {
				owners[match] = path.Dir(p)
				probes = append(probes, path.Join(path.Dir(p), record.RecordsDir))
				break
			}
		}
	}

	slices.Sort(probes)
	runs, err := d.Files.Entries(pattern.Site, slices.Compact(probes))
	if err != nil {
		return nil, err
	}
	probes = nil
	for _, run := range runs {
		if wire.SessionID(path.Base(run)).Validate() == nil {
			probes = append(probes, path.Join(run, record.ProvenanceName))
		}
	}
	records, err := d.Files.Stat(pattern.Site, probes)

	isOutput := make(map[string]bool)
	for name := range records {
		isOutput[path.Dir(path.Dir(path.Dir(name)))] = true
	}
	return slices.DeleteFunc(found, func(match string) bool { return isOutput[owners[match]] }), err
}

// chooseSites keeps the workers away from the sites that only provide inputs or store results, unless the user has named
// those.
func (r *resolver) chooseSites() error {
	j := r.job
	home := r.homeSites()
	j.HubOnly = slices.DeleteFunc(slices.Clone(r.target.Data.Unnamed), func(name string) bool { return slices.Contains(home, name) })
	if len(j.SiteValues.Sites) > 1 {
		text := fmt.Sprintf("the tasks' files are at the sites %s; a task may run at any of them, and then gets a copy of its files", strings.Join(home, ", "))
		j.Remarks = append(j.Remarks, hint.Add(text, "to copy nothing, start one run for each site"))
	}
	if len(j.HubOnly) == 0 {
		return nil
	}

	r.target.PackageSites = slices.DeleteFunc(slices.Clone(r.target.PackageSites), func(s software.Site) bool {
		return slices.Contains(j.HubOnly, s.Name)
	})
	var used []string
	for _, site := range r.target.PackageSites {
		if site.Name != wire.AllGuests && j.AllowsSite(site.Name) {
			used = append(used, site.Name)
		}
	}
	j.Sites = used
	r.target.Sites = used
	r.target.MoreSites = false

	for _, in := range j.Inputs {
		if slices.Contains(j.HubOnly, in.Site) {
			text := fmt.Sprintf("the job runs at %s, where hosts that lack %s:%s get a copy", strings.Join(used, ", "), in.Site, in.Src)
			j.Remarks = append(j.Remarks, hint.Add(text, "to run at that site too, add --site "+in.Site))
		}
	}
	return nil
}

// homeSites returns the sites that the job's paths choose for its workers.
func (r *resolver) homeSites() []string {
	j := r.job
	data := r.target.Data
	if len(j.SiteValues.Sites) > 0 {
		return j.SiteValues.Sites
	}

	var inputs []string
	for _, in := range j.Inputs {
		if in.Site != "" {
			inputs = append(inputs, in.Site)
		}
	}
	if len(inputs) > 0 { // every worker reads every input, so a second site would need copies too
		named := slices.IndexFunc(inputs, func(name string) bool { return !slices.Contains(data.Unnamed, name) })
		return []string{inputs[max(0, named)]}
	}

	if list, ok := r.spec.listAtSite(); ok {
		return []string{data.Names[list.Site]}
	}
	if table, ok := sites.ParsePath(r.spec.Table); ok {
		return []string{data.Names[table.Site]}
	}
	if j.HasSiteOut() {
		return []string{j.SiteOut.Site}
	}
	return data.Unnamed
}

// checkSiteForm returns an error if scp would take text for a path at a site, but it does not have the form SITE:/PATH.
// Examples are das:~/data, das:data and das:. The site need not exist, because its name may be mistyped.
func checkSiteForm(text string) error {
	site, rest, hasColon := strings.Cut(text, ":")
	_, _, isValid := format.CutSite(text)
	if !hasColon || isValid || !siteInValue.MatchString(site) || filepath.VolumeName(text) != "" {
		return nil
	}
	if strings.HasPrefix(rest, "//") { // a URL
		site = "SITE"
	}
	return hint.Errorf(errors.New("a path at a site must be absolute"), "write %s:/PATH, without ~; for a local path, start with ./", site)
}

// checkSiteForms applies [checkSiteForm] to the flags that take SITE:/PATH, unless their values name local files.
// [ParseInput] does that for --input.
func (r *resolver) checkSiteForms() error {
	given := r.spec.sweepFlags()
	out := r.spec.Out
	if r.spec.Earlier != nil { // the local files of the saved flags may no longer exist
		given = r.spec.Earlier.Given
		out = ""
	}

	if err := checkSiteForm(out); err != nil && !exists(r.job.Path(out)) {
		return fmt.Errorf("--out %s: %w", out, err)
	}
	if err := checkSiteForm(given.Table); err != nil && !exists(r.job.Path(given.Table)) {
		return fmt.Errorf("--table %s: %w", given.Table, err)
	}
	for _, text := range given.Each {
		name := strings.TrimPrefix(text, "@")
		if err := checkSiteForm(name); err != nil && !exists(r.job.Path(name)) {
			if found, _ := r.values.globLocal(name); len(found) == 0 { // an invalid pattern matches nothing
				return fmt.Errorf("--each %s: %w", text, err)
			}
		}
	}
	return nil
}

// refuseSitePaths returns an error if a flag has a value of the form SITE:/PATH that it cannot use.
func (r *resolver) refuseSitePaths() error {
	spec := &r.spec
	var gridLists, binds []string
	for _, text := range spec.Grid {
		if _, name, ok := strings.Cut(text, "=@"); ok {
			gridLists = append(gridLists, name)
		}
	}
	for _, text := range spec.Binds { // SOURCE:/TARGET has the same form
		if slices.ContainsFunc(r.target.PackageSites, func(s software.Site) bool { return strings.HasPrefix(text, s.Name+":") }) {
			binds = append(binds, text)
		}
	}
	program := slices.DeleteFunc(slices.Clone(spec.Command[:min(1, len(spec.Command))]), func(word string) bool { return strings.Contains(word, " ") })

	const copyHere, useOut = "copy it to this machine", "give a pattern in the working directory; to leave results at a site, use --out SITE:/PATH"
	for _, flag := range []struct {
		name   string
		values []string
		advice string
	}{
		{"--dir", []string{spec.Project}, "to use a directory at a site, write --input SITE:/PATH"},
		{"--stdin", []string{spec.Stdin}, "use --input SITE:/PATH:in, and a shell command such as 'PROGRAM < in'"},
		{"--packages", []string{spec.Packages}, copyHere},
		{"--grid", gridLists, "use --each @SITE:/PATH or --table SITE:/PATH"},
		{"--return", spec.Outputs, useOut},
		{"--live", spec.Live, useOut},
		{"--checkpoint", spec.Checkpoint, useOut},
		{"--bind", binds, "write the path without its site, or use --input SITE:/PATH"},
		{"the program", program, "write the path without its site, and add --site SITE"},
	} {
		for _, value := range flag.values {
			p, ok := parseSiteValue(value)
			if ok && !exists(r.job.Path(value)) && (flag.name != "--bind" || !exists(r.job.Path(p.Site))) {
				return hint.Errorf(fmt.Errorf("%s cannot be a path at a site: %s", flag.name, value), "%s", flag.advice)
			}
		}
	}

	if list, ok := spec.listAtSite(); ok && len(spec.Each) > 1 {
		return hint.Errorf(fmt.Errorf("--each @%s cannot be combined with another --each", list), "put all values in one list")
	}
	return nil
}
