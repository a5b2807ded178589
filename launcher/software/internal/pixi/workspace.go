package pixi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Default is the name of the environment that every workspace has.
const Default = "default"

// ErrNoWorkspace reports that a pixi.toml or pyproject.toml does not define a pixi workspace.
var ErrNoWorkspace = errors.New("the file defines no pixi workspace")

// A Workspace holds the parts of a manifest that determine which environments a command needs.
type Workspace struct {
	// Activates reports whether the manifest has variables or scripts that activate some environment.
	Activates bool

	environments map[string][]*feature // the features of each environment, in order of priority
	base         *feature              // the default feature
}

// A feature is a part of a manifest from which environments are composed.
type feature struct {
	Tasks      map[string]any // a command, a list of dependencies, or a table
	Activation struct {
		Env     map[string]any
		Scripts []string
	}
	Target map[string]*feature // additions for particular platforms
}

// A manifest is a pixi.toml, or the table tool.pixi of a pyproject.toml.
type manifest struct {
	feature
	Workspace    *struct{}
	Project      *struct{} // the former name of Workspace
	Feature      map[string]*feature
	Environments map[string]any // a list of features, or a table
}

// ParseWorkspace parses a manifest. The name is "pixi.toml" or "pyproject.toml".
func ParseWorkspace(name string, data []byte) (*Workspace, error) {
	var file struct{ Tool struct{ Pixi manifest } }
	m := &file.Tool.Pixi
	var into any = m
	if name == "pyproject.toml" {
		into = &file
	}

	if err := toml.Unmarshal(data, into); err != nil {
		if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
			line, _ := syntax.Position()
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		return nil, err
	}
	if m.Workspace == nil && m.Project == nil {
		return nil, ErrNoWorkspace
	}

	w := &Workspace{base: &m.feature, environments: map[string][]*feature{Default: {&m.feature}}}
	for name, value := range m.Environments {
		features, err := m.featuresOf(value)
		if err != nil {
			return nil, fmt.Errorf("environment %s: %w", name, err)
		}
		w.environments[name] = features
	}

	for _, features := range w.environments {
		for _, f := range withTargets(features) {
			w.Activates = w.Activates || len(f.Activation.Env)+len(f.Activation.Scripts) > 0
		}
	}
	return w, nil
}

// featuresOf returns the features of the environment with the given definition.
func (m *manifest) featuresOf(definition any) (features []*feature, err error) {
	table, isTable := definition.(map[string]any)
	if isTable {
		// The table may define tasks and dependencies itself.
		text, err := toml.Marshal(table)
		if err != nil {
			return nil, err
		}
		inline := new(feature)
		if err := toml.Unmarshal(text, inline); err != nil {
			return nil, err
		}
		features = append(features, inline)
		definition = table["features"]
	}

	for _, name := range listOf(definition) {
		if f := m.Feature[textOf(name)]; f != nil { // a dependency group of a pyproject.toml is a feature without a table
			features = append(features, f)
		}
	}
	if table["no-default-feature"] != true {
		features = append(features, &m.feature)
	}
	return features, nil
}

// withTargets returns the features, followed by their additions for all platforms.
func withTargets(features []*feature) []*feature {
	all := slices.Clone(features)
	for _, f := range features {
		all = slices.AppendSeq(all, maps.Values(f.Target))
	}
	return all
}

// Environments returns the sorted names of the workspace's environments.
func (w *Workspace) Environments() []string { return slices.Sorted(maps.Keys(w.environments)) }

// Activation returns the names of the variables that the manifest sets for an environment, and the paths of its
// activation scripts relative to the manifest. It includes those of all platforms.
func (w *Workspace) Activation(environment string) (variables, scripts []string) {
	for _, f := range withTargets(w.environments[environment]) {
		variables = slices.AppendSeq(variables, maps.Keys(f.Activation.Env))
		scripts = append(scripts, f.Activation.Scripts...)
	}
	return variables, scripts
}

// Tasks returns the sorted names of the tasks of all environments.
func (w *Workspace) Tasks() (names []string) {
	for _, features := range w.environments {
		for _, f := range withTargets(features) {
			names = slices.AppendSeq(names, maps.Keys(f.Tasks))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// definitions returns the definitions of a task in the features, for all platforms.
func definitions(features []*feature, task string) (list []any) {
	for _, f := range withTargets(features) {
		if definition, ok := f.Tasks[task]; ok {
			list = append(list, definition)
		}
	}
	return list
}

// Needs returns the sorted names of the environments that the calls may use. It follows the dependencies of
// tasks, and the pixi commands inside tasks. A call needs all environments if its environment is [Unknown], or
// if it names none and its task is [Unknown]. Needs returns an error if a call names an environment that does not
// exist, unless [Call.Possible] is set.
func (w *Workspace) Needs(calls []Call) ([]string, error) {
	s := &search{Workspace: w, needed: make(map[string]bool), visited: make(map[visit]bool)}
	for _, c := range calls {
		s.call(c)
	}
	if len(s.needed) == 0 {
		return []string{Default}, nil
	}
	names := slices.Sorted(maps.Keys(s.needed))
	for _, name := range names {
		if _, ok := w.environments[name]; !ok {
			return nil, hint.Errorf(fmt.Errorf("the workspace has no environment %q", name), "use one of: -e %s", strings.Join(w.Environments(), ", -e "))
		}
	}
	return names, nil
}

// A search is the state of one call of [Workspace.Needs].
type search struct {
	*Workspace
	needed  map[string]bool
	visited map[visit]bool
}

// A visit is a task that a search has followed in an environment.
type visit struct {
	environment, task string
	skipDeps          bool
}

// call adds the environments of a pixi command.
func (s *search) call(c Call) {
	task := c.Program
	if c.Executable {
		task = ""
	}
	for _, environment := range s.environmentsOf(task, c.Environment) {
		if _, exists := s.environments[environment]; !exists && c.Possible {
			continue
		}
		s.needed[environment] = true
		key := visit{environment, task, c.SkipDeps}
		if s.visited[key] {
			continue
		}
		s.visited[key] = true
		for _, definition := range definitions(s.environments[environment], task) {
			s.follow(definition, c, environment)
		}
	}
}

// environmentsOf returns the environments in which a task or program may run. The argument chosen is the
// environment that the command names, or "".
func (s *search) environmentsOf(task, chosen string) (names []string) {
	switch {
	case chosen == Unknown, chosen == "" && task == Unknown:
		return s.Environments()
	case chosen != "":
		return []string{chosen}
	}
	for name, features := range s.environments {
		if name != Default { // a task of the default feature runs in the default environment
			features = slices.DeleteFunc(slices.Clone(features), func(f *feature) bool { return f == s.base })
		}
		for _, definition := range definitions(features, task) {
			table, _ := definition.(map[string]any)
			names = append(names, cmp.Or(textOf(table["default-environment"]), name))
		}
	}
	if len(names) == 0 {
		return []string{Default}
	}
	return names
}

// follow adds the environments of the commands that a task starts. The call c runs the task in environment.
func (s *search) follow(definition any, c Call, environment string) {
	command := definition
	dependencies := any(nil)
	switch d := definition.(type) {
	case []any:
		command = nil
		dependencies = d
	case map[string]any:
		command = d["cmd"]
		dependencies = slices.Concat(listOf(d["depends-on"]), listOf(d["depends_on"]))
	}

	var words []string
	for _, part := range listOf(command) {
		words = append(words, textOf(part))
	}
	for _, inner := range CallsInText(strings.Join(words, " ")) {
		inner.Possible = true
		if inner.Environment == "" && environment != Default { // pixi passes the environment on in a variable
			inner.Environment = environment
		}
		if !inner.Exec && inner.Manifest == "" {
			s.call(inner)
		}
	}

	if c.SkipDeps {
		return
	}
	for _, dependency := range listOf(dependencies) {
		next := Call{Program: textOf(dependency), Environment: c.Environment}
		if table, ok := dependency.(map[string]any); ok {
			next.Program = textOf(table["task"])
			if name := textOf(table["environment"]); name != "" {
				next.Environment = known(name)
			}
		}
		s.call(next)
	}
}

// listOf returns the items of a TOML value that is a list or a single item.
func listOf(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// textOf returns a TOML value if it is a string, and "" otherwise.
func textOf(value any) string {
	text, _ := value.(string)
	return text
}
