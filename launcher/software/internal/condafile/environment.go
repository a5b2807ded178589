package condafile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// An Environment is the content of an environment.yml for one platform.
type Environment struct {
	Channels  []string // in order of priority; may include "nodefaults"
	Specs     []string // requirements for conda packages, such as "numpy>=2"
	Pip       []string // lines of a requirements file for pip
	Variables map[string]string
}

// ErrNoDependencies reports that a YAML file has no list of dependencies, so it does not describe a conda
// environment.
var ErrNoDependencies = errors.New("the file has no list of dependencies")

// ParseEnvironment parses an environment.yml. It omits the dependencies whose selector does not match the
// platform, such as "linux-64". A selector has the form "sel(linux): NAME" as in mamba, or "NAME # [linux]"
// as in conda-lock. If platform is empty, all selectors match.
func ParseEnvironment(data []byte, platform string) (*Environment, error) {
	var file struct {
		Channels     []string
		Dependencies []yaml.Node
		Variables    map[string]string
	}
	if err := unmarshal(data, &file); err != nil {
		return nil, err
	}
	if file.Dependencies == nil {
		return nil, ErrNoDependencies
	}
	e := &Environment{Channels: file.Channels, Variables: file.Variables}
	for _, node := range file.Dependencies {
		if err := e.add(&node, platform); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// add adds one item of the list of dependencies.
func (e *Environment) add(item *yaml.Node, platform string) (err error) {
	if item.Kind != yaml.MappingNode || len(item.Content) != 2 {
		e.Specs, err = appendSelected(e.Specs, item, platform)
		return err
	}

	key := item.Content[0].Value
	value := item.Content[1]
	if selector, ok := strings.CutPrefix(key, "sel("); ok {
		matches, err := selects(strings.TrimSuffix(selector, ")"), platform)
		if err != nil {
			return fmt.Errorf("line %d: %w", item.Line, err)
		}
		if !matches {
			return nil
		}
		return e.add(value, platform)
	}

	if key != "pip" || (value.Kind != yaml.SequenceNode && value.Value != "") {
		return fmt.Errorf(`line %d: expected a package, or "pip:" followed by a list`, item.Line)
	}
	for _, line := range value.Content {
		if e.Pip, err = appendSelected(e.Pip, line, platform); err != nil {
			return err
		}
	}
	return nil
}

var selectorComment = lazyregexp.New(`^#\s*\[([a-z0-9_ ]+)\]\s*$`)

// appendSelected appends the text of a node to list, unless its comment is a selector for other platforms.
func appendSelected(list []string, node *yaml.Node, platform string) ([]string, error) {
	if node.Kind != yaml.ScalarNode || node.Value == "" {
		return nil, fmt.Errorf("line %d: expected a package", node.Line)
	}
	if m := selectorComment.FindStringSubmatch(node.LineComment); m != nil {
		matches, err := selects(m[1], platform)
		if err == nil && !matches { // an unknown selector is an ordinary comment
			return list, nil
		}
	}
	return append(list, node.Value), nil
}

// selectorNames lists the selectors that match each platform.
var selectorNames = map[string][]string{
	"linux-64":      {"linux", "unix", "linux64", "x86", "x86_64"},
	"linux-aarch64": {"linux", "unix", "aarch64"},
	"linux-ppc64le": {"linux", "unix", "ppc64le"},
	"osx-64":        {"osx", "unix", "osx64", "x86", "x86_64"},
	"osx-arm64":     {"osx", "unix", "arm64"},
	"win-64":        {"win", "win64", "x86", "x86_64"},
}

// selects evaluates a selector, which consists of names and the operators "not", "and" and "or".
func selects(selector, platform string) (matches bool, err error) {
	for alternative := range strings.SplitSeq(selector, " or ") {
		all := true
		for term := range strings.SplitSeq(alternative, " and ") {
			name, negated := strings.CutPrefix(strings.TrimSpace(term), "not ")
			if !isSelectorName(name) {
				return false, fmt.Errorf("unknown selector %q", name)
			}
			all = all && slices.Contains(selectorNames[platform], name) != negated
		}
		matches = matches || all
	}
	return matches || platform == "", nil
}

func isSelectorName(name string) bool {
	for _, names := range selectorNames {
		if slices.Contains(names, name) {
			return true
		}
	}
	return false
}
