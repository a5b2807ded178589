package source

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

// A Difference lists software that workers are known to get in another form than a local run uses, without any
// error. It refuses the run if the program uses one of its items, and is a warning otherwise. See [Query.Judge].
type Difference struct {
	Problem string // the start of the message, which the items complete
	Items   []Item
	Advice  string
}

// An Item is a package or variable of a [Difference].
type Item struct {
	Text string // such as "six 1.17.0 instead of 1.16.0"
	// Through lists the uses of a program that reach the item, such as the import of a package that depends on it.
	Through []Use
}

// A Use is something that a program's code names.
type Use struct {
	Kind    Kind
	Name    string
	Version string `json:",omitempty"` // only for a [SystemPackage]
}

// A Kind is the meaning of the name in a [Use].
type Kind string

// The kinds of uses.
const (
	PythonModule Kind = "module"
	// SystemPackage is a package that a local run loads from a Python without an environment.
	SystemPackage Kind = "system package"
	RPackage      Kind = "R package"
	Program       Kind = "program"
	// Variable is a variable that the program reads, and that nothing else sets; see [Query.Sets].
	Variable Kind = "variable"
)

// Uses returns a use of one kind for each name.
func Uses(kind Kind, names ...string) (uses []Use) {
	for _, name := range names {
		uses = append(uses, Use{Kind: kind, Name: name})
	}
	return uses
}

// UnsentVariables returns the difference for variables that a local run has, and that workers do not get.
func UnsentVariables(problem, advice string, names ...string) Difference {
	d := Difference{Problem: problem, Advice: advice}
	for _, name := range names {
		d.Items = append(d.Items, Item{Text: name, Through: Uses(Variable, name)})
	}
	return d
}

// A Listing has the versions of the Python packages that workers get from a file or an inactive environment.
//
// Each run compares it with the Python of this machine. If the versions of that Python identified the layer instead,
// an update of any of its packages would make the results of all sweeps outdated.
type Listing struct {
	From     string            // the label of the source
	Versions map[string]string // by normalized name
	Advice   string
}

// Compare returns the difference between a listing and the packages that the program uses in a local run. The
// listing may be nil.
func (q *Query) Compare(l *Listing) Difference {
	if l == nil {
		return Difference{}
	}

	d := Difference{Problem: l.From + " gives workers other versions than your Python has", Advice: l.Advice}
	for _, use := range q.Used() {
		there := l.Versions[use.Name]
		areKnown := use.Version != "" && there != ""
		if areKnown && !pydist.SameVersion(use.Version, there) {
			d.Items = append(d.Items, Item{Text: fmt.Sprintf("%s %s instead of %s", use.Name, there, use.Version), Through: []Use{use}})
		}
	}
	return d
}

// Differ adds a difference to the set, unless it has no items.
func (p *Plan) Differ(d Difference) {
	if len(d.Items) > 0 {
		p.Set.Differences = append(p.Set.Differences, d)
	}
}

// Judge returns an error if the program uses an item of one of the differences. Otherwise it returns a warning for
// each difference.
func (q *Query) Judge(differences ...Difference) (warnings []string, err error) {
	for _, d := range differences {
		var all, used []string
		for _, item := range d.Items {
			all = append(all, item.Text)
			if slices.ContainsFunc(item.Through, q.isUsed) {
				used = append(used, item.Text)
			}
		}

		if len(used) > 0 {
			err := fmt.Errorf("the results could differ from a local run, because %s: %s", d.Problem, format.SomeOf(used))
			return nil, hint.Errorf(err, "%s", d.Advice)
		}
		if len(all) > 0 {
			warnings = append(warnings, hint.Add(d.Problem+": "+format.SomeOf(all), d.Advice))
		}
	}
	return warnings, nil
}

// Check is like [Query.Judge], but passes the warning to Options.Warn.
func (q *Query) Check(d Difference) error {
	warnings, err := q.Judge(d)
	for _, text := range warnings {
		q.Warn(text)
	}
	return err
}

func (q *Query) isUsed(u Use) bool { return slices.Contains(q.Used(), u) }

// Sets reports whether the terminal, --env or one of the command's shell scripts sets a variable.
func (q *Query) Sets(name string) bool {
	if q.Getenv(name) != "" || slices.Contains(q.Variables, name) {
		return true
	}
	assigns := func(text string) bool {
		return slices.ContainsFunc(assignment.FindAllStringSubmatch(text, -1), func(m []string) bool { return m[1] == name })
	}
	scripts := make(map[string]bool)
	for _, call := range q.Calls {
		scripts[call.Script] = true
	}
	for script := range scripts {
		if assigns(q.ReadScript(script)) {
			return true
		}
	}
	return slices.ContainsFunc(q.Command, assigns)
}

// assignment matches an assignment in a shell script, and captures the name.
var assignment = lazyregexp.New(`(?:^|[\s;])(\w+)=`)

// Dependents returns a package, followed by all packages that need it directly or indirectly. The map requires has the
// direct dependencies of each package.
func Dependents(name string, requires map[string][]string) []string {
	found := []string{name}
	for i := 0; i < len(found); i++ {
		for other, needed := range requires {
			if slices.Contains(needed, found[i]) && !slices.Contains(found, other) {
				found = append(found, other)
			}
		}
	}
	slices.Sort(found[1:])
	return found
}
