package sites

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Choose returns the sites that the user has selected, for a command run in directory dir.
//
// Each element of args is the name of a site in the sites file, a URL, or an ssh host name. If args is
// empty, the result is all sites in the file, or this machine if there is no file. [Find] locates the
// file.
//
// Each setting has the form KEY=VALUE or SITE.KEY=VALUE, and replaces a key of the sites file; see [Keys].
// A setting without a site applies to every chosen site that accepts the key. If a setting applies to no
// site, the error matches [ErrNotApplicable].
func Choose(rules Rules, dir, file string, args []string, settings ...string) ([]*Site, error) {
	parsed, err := parseSettings(settings)
	if err != nil {
		return nil, err
	}

	var path string
	if file != "" || needsFile(rules, args) {
		path = Find(dir, file)
	}

	listed, err := listedSites(path, rules, len(args) == 0)
	if err != nil {
		return nil, err
	}

	chosen, err := resolve(rules, path, listed, args)
	if err != nil {
		if unread := Unread(dir, file); unread != "" && needsFile(rules, args) {
			err = hint.Errorf(err, "%s", UnreadNote(unread))
		}
		return nil, err
	}
	return applySettings(chosen, parsed)
}

// listedSites returns the sites of the file at path, or this machine if path is empty or the file has no sites. If
// usesAll is set, a file without sites is an error, because the user may expect other machines.
func listedSites(path string, rules Rules, usesAll bool) ([]*Site, error) {
	if path != "" {
		switch f, err := Read(path, rules); {
		case err != nil:
			return nil, err
		case len(f.List) > 0:
			return f.List, nil
		case usesAll:
			advice := "run " + Command("zorilla sites add HOST", path) + "; to use this machine, add --site local"
			return nil, &FileError{File: path, Text: hint.Add("the file defines no site", advice)}
		}
	}

	site := LocalSite()
	site.definition.reader.rules = rules // --set may give it another URL
	return []*Site{site}, nil
}

// needsFile reports whether the sites that args select depend on the sites file. An argument does if it may be the
// name of a site there, or is a URL whose scheduler only the file can define.
func needsFile(rules Rules, args []string) bool {
	return len(args) == 0 || slices.ContainsFunc(args, func(arg string) bool {
		scheme, _, _ := strings.Cut(arg, ":")
		return !IsURL(arg) || !rules.Serves(scheme)
	})
}

// resolve returns the sites that args select. The listed sites are those of the file at path.
func resolve(rules Rules, path string, listed []*Site, args []string) ([]*Site, error) {
	if len(args) == 0 {
		return listed, nil
	}
	var err error

	var names, typed []string
	for i, arg := range args {
		if slices.Contains(args[:i], arg) {
			continue
		}
		isListed := slices.ContainsFunc(listed, func(s *Site) bool { return s.Name == arg })
		switch {
		case !isListed && isSiteList(arg):
			return nil, hint.Errorf(fmt.Errorf("--site %s: the flag takes one site, not a list", arg),
				"repeat the flag: --site %s", strings.ReplaceAll(arg, ",", " --site "))
		case strings.HasPrefix(arg, "docker://") && !rules.Serves("docker"):
			return nil, hint.Errorf(fmt.Errorf("--site %s: a container image is not a site", arg),
				"where the sites have Apptainer, write zorilla run apptainer exec %s COMMAND", arg)
		case IsURL(arg), !isListed && (strings.ContainsAny(arg, ".@:") || rules.IsHost(arg)):
			typed = append(typed, arg)
		default:
			names = append(names, arg)
		}
	}

	var chosen []*Site
	if len(names) > 0 {
		chosen, err = Select(listed, names)
	}
	if err != nil {
		if path != "" {
			err = fmt.Errorf("%s: %w", path, err)
		}
		return nil, hint.Errorf(err, "write a host that is not in ~/.ssh/config as USER@HOST")
	}

	for _, arg := range typed {
		site, err := readTyped(arg, Names(chosen), rules)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, site)
	}
	return chosen, nil
}

// isSiteList reports whether the value of --site is several sites with commas between them. A comma in
// the query of a URL or in a range of hosts does not count.
func isSiteList(arg string) bool {
	return strings.Contains(arg, ",") && !strings.ContainsAny(arg, "?[") && !slices.Contains(strings.Split(arg, ","), "")
}
