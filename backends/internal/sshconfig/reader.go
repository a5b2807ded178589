package sshconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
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
	values values
	dir    string // where the relative paths of Include start

	wantsFinal bool   // a line with Match final has asked for a second pass over the files
	finalName  string // the host's real name during the second pass; empty during the first
}

// readAll reads the top-level files, and returns those that exist. Like ssh, it reads them again with the host's real name
// if they have Match final, as Red Hat's do.
func (r *reader) readAll(files []string) ([]string, error) {
	found, err := r.pass(files)
	if err != nil || !r.wantsFinal {
		return found, err
	}

	name, err := r.hostName()
	if err != nil {
		return nil, err
	}
	r.finalName = strings.ToLower(name)
	return r.pass(files)
}

// pass reads the top-level files once, and returns those that exist.
func (r *reader) pass(files []string) (found []string, err error) {
	for _, name := range files {
		r.dir = filepath.Dir(name)
		err := r.read(name, scope{applies: true})
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		found = append(found, name)
	}
	return found, nil
}

// A scope describes the place from which a file is included.
type scope struct {
	depth   int
	applies bool // if it is false, the file can only ask for a second pass
}

// read adds the values of a file. For most keywords the first value counts.
func (r *reader) read(name string, s scope) error {
	text, err := readFile(name)
	if err != nil {
		return err
	}

	active := s.applies
	for i, line := range strings.Split(string(text), "\n") {
		d, err := parseDirective(line)
		switch {
		case err != nil: // reported below
		case d.keyword == "host":
			active = s.applies && matchesList(cmp.Or(r.finalName, r.host), d.args)
		case d.keyword == "match":
			active, err = r.match(d.args, s)
		case d.keyword == "include":
			err = r.include(d.args, scope{s.depth + 1, active})
			if s.applies && !active {
				err = nil // the files are for other hosts
			}
		case d.keyword != "" && active:
			err = r.set(d)
		}
		if err != nil {
			return fmt.Errorf("%s line %d: %w", name, i+1, err)
		}
	}
	return nil
}

func (r *reader) include(patterns []string, s scope) error {
	if s.depth > maxIncludeDepth {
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
			err := r.read(name, s)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// match evaluates the criteria of a Match line with the values so far. As in ssh, those after one that has failed do not count.
func (r *reader) match(args []string, s scope) (bool, error) {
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

	all := s.applies
	for len(args) > 0 {
		word := args[0]
		args = args[1:]
		criterion, negated := strings.CutPrefix(strings.ToLower(word), "!")
		subject, known := subjects[criterion]

		switch {
		case criterion == "all" && len(args) == 0:
			all = all && !negated
		case criterion == "final", criterion == "canonical":
			r.wantsFinal = r.wantsFinal || strings.EqualFold(word, "final")
			all = all && (r.finalName != "") != negated
		case known && len(args) > 0:
			patterns := args[0]
			args = args[1:]
			if strings.HasSuffix(criterion, "host") {
				patterns = strings.ToLower(patterns)
			}
			all = all && matchesList(subject, strings.Split(patterns, ",")) != negated
		case all:
			return false, fmt.Errorf("only ssh can evaluate Match %s", word)
		}
	}
	return all, nil
}

// hostName returns the expanded HostName, or else the name of the query.
func (r *reader) hostName() (string, error) {
	if r.finalName != "" {
		return r.finalName, nil
	}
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
func (r *reader) set(d directive) error {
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
