package jobscript

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// note records what becomes of the option that is being read.
func (r *reader) note(effect Effect, meaning string) *Directive {
	r.Directives = append(r.Directives, Directive{Line: r.line, Text: r.text, Effect: effect, Meaning: meaning})
	return r.last()
}

func (r *reader) last() *Directive { return &r.Directives[len(r.Directives)-1] }

// replace is note for an option that replaces an earlier one of the same key.
func (r *reader) replace(key string, effect Effect, meaning string) *Directive {
	if old := r.find(key); old != nil {
		*old = Directive{Line: old.Line, Text: old.Text, Effect: Ignored, Meaning: fmt.Sprintf("line %d replaces it", r.line)}
	}
	r.note(effect, meaning).key = key
	return r.last()
}

// find returns the directive that has set something; nil when none has.
func (r *reader) find(key string) *Directive {
	if i := slices.IndexFunc(r.Directives, func(d Directive) bool { return d.key == key }); i >= 0 {
		return &r.Directives[i]
	}
	return nil
}

func (r *reader) obey(key, format string, args ...any) *Directive {
	return r.replace(key, Obeyed, fmt.Sprintf(format, args...))
}

func (r *reader) refuse(format string, args ...any) { r.note(Refused, fmt.Sprintf(format, args...)) }

func (r *reader) ignore(why string) { r.note(Ignored, why).Warning = why }

// given reports whether the command line has a flag.
func (r *reader) given(flag string) bool { return slices.Contains(r.flags.Set, flag) }

// A form is a kind of value.
type form[T any] struct {
	parse func(string) (T, bool)
	show  func(T) string
	want  string // what to write
}

// set obeys an option that has a value of some form, and reports whether it did. What says what the
// value is, and is the directive's key. If the command line has the flag, the value is not looked at.
func set[T any](r *reader, to *T, f form[T], value, what, flag string) bool {
	if r.given(flag) {
		r.note(Ignored, "--"+flag+" replaces it")
		return false
	}
	v, ok := f.parse(value)
	if !ok {
		why := cmp.Or(unfilled(value), "want "+f.want)
		d := r.note(Refused, why)
		if flag != "" {
			d.Problem = why
			d.Meaning += ", or give --" + flag
		}
		return false
	}
	*to = v
	r.obey(what, "%s: %s", what, f.show(v)).flag = flag
	return true
}

const whereKnown = "used at sites whose scheduler knows it"

// setName takes a name that only some clusters know, in place of an earlier one of its kind.
func (r *reader) setName(kind gat.NameKind, value string) {
	r.Names = slices.DeleteFunc(r.Names, func(n gat.Name) bool { return n.Kind == kind })
	r.replace(string(kind), ClustersOwn, whereKnown)
	r.keepName(kind, value)
}

// addName takes one of which a job may have several.
func (r *reader) addName(kind gat.NameKind, value string) {
	r.note(ClustersOwn, whereKnown)
	r.keepName(kind, value)
}

func (r *reader) keepName(kind gat.NameKind, value string) {
	r.last().Warning = unfilled(value)
	if r.last().Warning != "" {
		return
	}
	for value := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ',' && kind == gat.QueueName }) {
		r.Names = append(r.Names, gat.Name{Kind: kind, Value: value, Scheduler: r.scheduler})
	}
}

// named handles an option whose value only some clusters know.
func named(kind gat.NameKind) handler {
	return func(r *reader, value string) { r.setName(kind, value) }
}

// noMeaning handles an option that changes nothing here.
func noMeaning(why string) handler {
	return func(r *reader, _ string) { r.note(NoMeaning, why) }
}

// refused handles an option with which the script cannot run.
func refused(why string) handler {
	return func(r *reader, _ string) { r.note(Refused, why) }
}

// always handles an option that asks for what every worker has.
func always(what string) handler {
	return func(r *reader, _ string) { r.note(Obeyed, what) }
}

// Handlers that all dialects have.
var (
	forQueue     = noMeaning("it is about the job's place in a queue, and a queue sees only pilots")
	forSubmit    = noMeaning("it is about the submit command")
	forBinding   = noMeaning("the host decides on which cores and devices a process runs")
	forHosts     = noMeaning("zorilla places the workers, and fills one after the other with processes")
	forLimit     = noMeaning("workers have no such limit")
	forAddress   = noMeaning(noMail)
	dependency   = refused("it waits for other jobs of its cluster; remove the line, and put && between two runs")
	interactive  = refused("a worker has no terminal; remove the line")
	inSubmitDir  = always("it starts in its copy of the directory that you are in")
	exportAll    = always("the variables that the script reads go along")
	loginEnviron = always("a worker has the environment of your login")
)

const noMail = "no mail is sent; --on-end COMMAND runs a command here when the run ends"

// later handles an option that puts the start off.
func later(r *reader, value string) {
	if d := r.note(NoMeaning, "the run begins now"); value != "now" {
		d.Warning = r.text + " is left out: the run begins now"
	}
}
