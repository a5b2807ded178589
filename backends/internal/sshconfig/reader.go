package sshconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// maxIncludeDepth is ssh's limit for nested Include lines.
const maxIncludeDepth = 16

// currentKeywords maps the former names of keywords, which ssh still accepts, to the current ones.
var currentKeywords = map[string]string{
	"challengeresponseauthentication": "kbdinteractiveauthentication",
	"skeyauthentication":              "kbdinteractiveauthentication",
	"tisauthentication":               "kbdinteractiveauthentication",
	"dsaauthentication":               "pubkeyauthentication",
	"identityfile2":                   "identityfile",
	"pubkeyacceptedkeytypes":          "pubkeyacceptedalgorithms",
}

// A reader collects the values for a query from configuration files, if ssh is not available to do that. It returns an
// error for any line that it cannot evaluate as ssh would, because that line may select a stricter setting.
// TestReadingMatchesOpenSSH compares the two.
type reader struct {
	query
	dir    string // where the relative paths of Include start
	values values
}

// read adds the values of a file. For most keywords the first value counts.
func (r reader) read(name string, depth int) error {
	text, err := readFile(name)
	if err != nil {
		return err
	}

	active := true
	for i, line := range strings.Split(string(text), "\n") {
		d, err := parseDirective(line)
		switch {
		case err != nil: // reported below
		case d.keyword == "host":
			active = matchesList(r.host, d.args)
		case d.keyword == "match":
			active, err = r.match(d.args)
		case d.keyword == "" || !active: // the line does not apply
		case d.keyword == "include":
			err = r.include(d.args, depth+1)
		default:
			err = r.set(d)
		}
		if err != nil {
			return fmt.Errorf("%s line %d: %w", name, i+1, err)
		}
	}
	return nil
}

func (r reader) include(patterns []string, depth int) error {
	if depth > maxIncludeDepth {
		return errors.New("the Include lines form a cycle")
	}

	for _, pattern := range patterns {
		namesOtherHome := strings.HasPrefix(pattern, "~") && !strings.HasPrefix(pattern, "~/")
		if namesOtherHome || strings.ContainsAny(pattern, "%$") {
			return fmt.Errorf("only ssh can expand Include %s", pattern)
		}
		files, err := includedFiles(pattern, r.dir, r.home)
		if err != nil {
			return fmt.Errorf("expand Include %s: %w", pattern, err)
		}

		for _, name := range files {
			err := r.read(name, depth)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// match evaluates the criteria of a Match line with the values so far.
func (r reader) match(args []string) (bool, error) {
	hostName, err := r.hostName()
	if err != nil {
		return false, err
	}
	subjects := map[string]string{
		"host":         strings.ToLower(hostName),
		"originalhost": strings.ToLower(r.host),
		"user":         cmp.Or(r.values.first("user"), LocalUser()),
		"localuser":    LocalUser(),
	}

	all := true
	for len(args) > 0 {
		criterion, negated := strings.CutPrefix(strings.ToLower(args[0]), "!")
		if criterion == "all" && len(args) == 1 {
			return all && !negated, nil
		}
		subject, known := subjects[criterion]
		if !known || len(args) == 1 {
			return false, fmt.Errorf("only ssh can evaluate Match %s", args[0])
		}

		patterns := args[1]
		if strings.HasSuffix(criterion, "host") {
			patterns = strings.ToLower(patterns)
		}
		all = all && matchesList(subject, strings.Split(patterns, ",")) != negated
		args = args[2:]
	}
	return all, nil
}

// hostName returns the expanded HostName, or else the name of the query.
func (r reader) hostName() (string, error) {
	name := r.values.first("hostname")
	if name == "" {
		return r.host, nil
	}

	t := tokens{of: map[byte]string{'%': "%", 'h': r.host}}
	expanded, err := t.percent(name, "%h")
	if err != nil {
		return "", fmt.Errorf("HostName %q: %w", name, err)
	}
	return expanded, nil
}

// set records the value of a line that applies to the host.
func (r reader) set(d directive) error {
	v := r.values
	keyword := cmp.Or(currentKeywords[d.keyword], d.keyword)
	value := strings.Join(d.args, " ")

	switch keyword {
	case "refuseconnection":
		return fmt.Errorf("RefuseConnection: %s", value)
	case "identityfile", "certificatefile":
		if !slices.Contains(v[keyword], value) {
			v[keyword] = append(v[keyword], value)
		}
		return nil
	case "proxycommand", "proxyjump": // the first of the two excludes the other
		if v["proxycommand"] != nil || v["proxyjump"] != nil {
			return nil
		}
		if keyword == "proxycommand" {
			value = d.text
		}
	case "knownhostscommand":
		value = d.text
	}
	if v[keyword] != nil {
		return nil
	}

	v[keyword] = []string{value}
	if slices.Contains(pathLists[:], keyword) {
		v[keyword] = d.args
	}
	if keyword == "canonicalizehostname" && !no(value) { // another name may select other blocks
		return errors.New("only ssh can evaluate CanonicalizeHostname")
	}
	return nil
}
