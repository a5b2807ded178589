package sites

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
)

// Choose returns the sites that the user has selected, for a command run in directory dir.
//
// Each element of words is the name of a site in the sites file, a URL, or an ssh host name. If words is
// empty, the result is all sites in the file, or this machine if there is no file. [Find] locates the
// file.
//
// Each setting has the form KEY=VALUE or SITE.KEY=VALUE, and replaces a key of the sites file; see [Keys].
// A setting without a site applies to every chosen site that accepts the key. If a setting applies to no
// site, the error matches [ErrNotApplicable].
func Choose(rules Rules, dir, file string, words []string, settings ...string) ([]*Site, error) {
	parsed, err := parseSettings(settings)
	if err != nil {
		return nil, err
	}
	// The file may have a site of that name, or describe the queueing system of a URL.
	needsFile := func(word string) bool {
		scheme, _, _ := strings.Cut(word, ":")
		return !IsURL(word) || !rules.Serves(scheme)
	}
	f := &File{List: []*Site{LocalSite()}}
	var path string
	if file != "" || len(words) == 0 || slices.ContainsFunc(words, needsFile) {
		if path, err = Find(dir, file); err != nil {
			return nil, err
		}
	}
	if path != "" {
		f, err = Read(path, rules)
		if err != nil {
			return nil, err
		}
	}
	chosen, err := resolve(rules, path, f.List, words)
	if err != nil {
		return nil, err
	}
	return applySettings(chosen, parsed, f.defined, rules)
}

// resolve returns the sites that words select. The listed sites are those of the file at path.
func resolve(rules Rules, path string, listed []*Site, words []string) ([]*Site, error) {
	if len(words) == 0 {
		return listed, nil
	}
	var err error
	var names []string
	var typed []*Site
	for i, word := range words {
		if slices.Contains(words[:i], word) {
			continue
		}
		isListed := slices.ContainsFunc(listed, func(s *Site) bool { return s.Name == word })
		var site *Site
		switch {
		case !isListed && isSiteList(word):
			return nil, hint.Errorf(fmt.Errorf("--site %s: the flag takes one site, not a list", word),
				"repeat the flag: --site %s", strings.ReplaceAll(word, ",", " --site "))
		case strings.HasPrefix(word, "docker://") && !rules.Serves("docker"):
			return nil, hint.Errorf(fmt.Errorf("--site %s: a container image is not a site", word),
				"where the sites have Apptainer, write zorilla run apptainer exec %s COMMAND", word)
		case IsURL(word):
			site, err = FromURL(word, rules)
		case !isListed && (strings.ContainsAny(word, ".@:") || rules.IsHost(word)):
			site, err = FromHost(word, rules)
		default:
			names = append(names, word)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("--site: %w", err)
		}
		typed = append(typed, site)
	}
	var named []*Site
	if len(names) > 0 {
		named, err = Select(listed, names)
	}
	if err != nil {
		if path != "" {
			err = fmt.Errorf("%s: %w", path, err)
		}
		return nil, fmt.Errorf("%w; a host that is not in ~/.ssh/config is written as a URL, such as ssh://me@host", err)
	}
	NameTyped(typed, named)
	return append(named, typed...), nil
}

// isSiteList reports whether the value of --site is several sites with commas between them. A comma in
// the query of a URL or in a range of hosts does not count.
func isSiteList(word string) bool {
	return strings.Contains(word, ",") && !strings.ContainsAny(word, "?[") && !slices.Contains(strings.Split(word, ","), "")
}
