package workload

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A SiteSecretError reports a secret at a site that a value of a sweep leads to, although the user has not named it.
type SiteSecretError struct {
	Value  string
	Secret sites.Path
}

func (e *SiteSecretError) Error() string {
	return fmt.Sprintf("a task's input %q: %s may hold a secret, and your command does not name it", e.Value, e.Secret)
}

// checkSiteSecrets applies the rules of [project.Secrets] to the tasks' own files at sites. A task's directory cannot
// be used without some of its files there, so a secret in it refuses the run.
func (r *resolver) checkSiteSecrets() error {
	j := r.job
	isListed := make(map[string]bool) // for each value that names a file, whether it was read from a list or table
	for _, p := range r.usedFileParams() {
		for _, value := range p.Values {
			if _, isFile := j.SiteValues.Files[value]; isFile {
				isListed[value] = isListed[value] || p.Column || p.Listed
			}
		}
	}

	for _, site := range j.SiteValues.Sites {
		s := &siteSecrets{client: r.target.Data.Files, site: site, mayLeave: r.mayLeaveSite(site)}
		for _, in := range j.Inputs {
			if in.Site == site {
				s.inputs = append(s.inputs, path.Clean(in.Src))
			}
		}
		for dir := range r.spec.typedSiteDirs() {
			if r.target.Data.Names[dir.Site] == site {
				s.typedDirs = append(s.typedDirs, dir.Path)
			}
		}
		for _, value := range slices.Sorted(maps.Keys(isListed)) {
			if f := j.SiteValues.Files[value]; f.Site == site && (isListed[value] || s.mayLeave) {
				s.values = append(s.values, siteChoice{SiteValue: f, text: value, isListed: isListed[value]})
			}
		}

		if err := s.check(); err != nil {
			return err
		}
	}
	return nil
}

// mayLeaveSite reports whether the files of a site may get to another site, a guest or a sandbox.
func (r *resolver) mayLeaveSite(site string) bool {
	j := r.job
	isOther := func(s software.Site) bool { return s.Name != site && j.AllowsSite(s.Name) }
	return j.Untrusted || r.target.MoreSites || slices.ContainsFunc(r.target.PackageSites, isOther)
}

// A siteChoice is a value that names a file at a site.
type siteChoice struct {
	SiteValue
	text     string
	isListed bool // otherwise a typed pattern has matched it
}

// siteSecrets checks the values that name files at one site.
type siteSecrets struct {
	client    sitefiles.Client
	site      string
	mayLeave  bool // see [resolver.mayLeaveSite]; otherwise a directory is used in place, and is not searched
	values    []siteChoice
	inputs    []string // the sources of --input
	typedDirs []string // see [Spec.typedSiteDirs]

	resolved sitefiles.Resolved
}

// check returns a [*SiteSecretError] for the first value that leads to a secret.
func (s *siteSecrets) check() (err error) {
	if len(s.values) == 0 {
		return nil
	}
	paths := slices.Concat(s.inputs, s.typedDirs)
	for _, v := range s.values {
		paths = append(paths, v.Path.Path)
	}
	if s.resolved, err = s.client.Resolve(s.site, paths); err != nil {
		return err
	}

	searched := make(map[string]string) // the values by the paths whose content matters
	for _, v := range s.values {
		real := s.resolved.Real[v.Path.Path]
		if s.isInput(real) {
			continue
		}

		// A wildcard chooses the file that it matches, but not the target of a link.
		isChosen := !v.isListed && real == path.Join(s.resolved.Real[v.Dir], strings.TrimPrefix(v.Path.Path, v.Dir))
		hasName := secret.IsAtOrBelowName(real) || secret.IsAtOrBelowName(v.Path.Path)
		if v.IsDir {
			hasName = secret.IsAtOrBelowName(real + "/-")
		}

		if !isChosen && (hasName || s.isPrivatePlace(real)) {
			return s.refusal(v.text, real)
		}

		mayContainSecret := v.IsDir && s.mayLeave && !hasName // a directory with such a name was chosen
		mayBeSecret := !v.IsDir && !isChosen && secret.NeedsContent(real, v.Size)
		if mayContainSecret || mayBeSecret {
			searched[real] = v.text
		}
	}
	return s.search(searched)
}

// search examines files and directories, which are given with the values that name them.
func (s *siteSecrets) search(values map[string]string) error {
	files, secrets, err := s.client.Search(s.site, slices.Sorted(maps.Keys(values)))
	if err != nil {
		return err
	}
	for _, file := range files {
		if secret.IsAtOrBelowName(file) || s.isOfZorilla(file) {
			secrets = append(secrets, file)
		}
	}

	for _, file := range secrets {
		for top := file; top != "/" && !s.isInput(file); top = path.Dir(top) {
			if value, ok := values[top]; ok {
				return s.refusal(value, file)
			}
		}
	}
	return nil
}

// isInput reports whether a path without links is at or below the source of an input.
func (s *siteSecrets) isInput(real string) bool {
	return slices.ContainsFunc(s.inputs, func(src string) bool { return isAtOrBelow(s.resolved.Real[src], real) })
}

// isPrivatePlace reports whether a path without links is in one of the private places that [project.Secrets] lists, or
// contains the home directory.
func (s *siteSecrets) isPrivatePlace(real string) bool {
	home := s.resolved.Home
	if isAtOrBelow("/proc", real) || s.isOfZorilla(real) || project.IsInVCS(real) {
		return true
	}
	if home == "" {
		return false
	}

	rest, isHidden := strings.CutPrefix(real, strings.TrimSuffix(home, "/")+"/.")
	if !isHidden {
		return isAtOrBelow(real, home)
	}
	name, _, _ := strings.Cut(rest, "/")
	isTyped := func(dir string) bool {
		dir = s.resolved.Real[dir]
		return isAtOrBelow(path.Join(home, "."+name), dir) && isAtOrBelow(dir, real)
	}
	return !slices.ContainsFunc(s.typedDirs, isTyped)
}

// isOfZorilla reports whether a path is in the directory that has the keys and the files of the user's runs.
func (s *siteSecrets) isOfZorilla(file string) bool {
	base := "/" + disk.BaseName(s.resolved.UID)
	return strings.Contains(file+"/", base+"/") || strings.Contains(file, base+".")
}

func (s *siteSecrets) refusal(value, file string) error {
	err := &SiteSecretError{Value: value, Secret: sites.Path{Site: s.site, Path: file}}
	return hint.Errorf(err, "if the workers may have it, add --input %s", usershell.Quote(err.Secret.String()))
}

// isAtOrBelow reports whether a clean path at a site is dir, or is inside it.
func isAtOrBelow(dir, file string) bool {
	return strings.HasPrefix(file+"/", strings.TrimSuffix(dir, "/")+"/")
}
